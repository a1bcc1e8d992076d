#include "http_server_kit.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

static void on_closed(void *context) {
    struct http_server_fixture *fixture = context;
    fixture->closed = true;
}

bool http_server_is_closed(void *context) {
    return ((struct http_server_fixture *)context)->closed;
}

static void handle(void *context, const struct http_request *request, struct http_reply *reply) {
    struct http_server_fixture *fixture = context;
    fixture->requests++;
    fixture->last = *request;
    snprintf(fixture->last_path, sizeof fixture->last_path, "%s", request->path);
    snprintf(fixture->last_query, sizeof fixture->last_query, "%s",
             request->query != nullptr ? request->query : "");
    reply->status = 200;
    if (strcmp(request->path, "/big") == 0) {
        reply->body = calloc(1, BIG_BYTES);
        reply->length = BIG_BYTES;
        return;
    }
    http_reply_text(reply, "text/plain", "hello");
}

void http_server_start(struct http_server_fixture *fixture) {
    struct error error = {.text = ""};
    fixture->server = http_server_create(&fixture->setup, &error);
    if (fixture->server == nullptr) {
        fail_msg("%s", error.text);
    }
}

int http_server_setup_fixture(void **state) {
    struct http_server_fixture *fixture = calloc(1, sizeof *fixture);
    assert_non_null(fixture);
    assert_int_equal(uv_loop_init(&fixture->loop), 0);
    fixture->setup = (struct http_server_setup){
        .loop = &fixture->loop,
        .listener = "test",
        .option = "--test",
        .host = "127.0.0.1",
        .connection_limit = CONNECTIONS_MIN,
        .request_ms = 60000,
        .idle_ms = 60000,
        .handle = handle,
        .context = fixture,
    };
    *state = fixture;
    return 0;
}

void http_server_stop(struct http_server_fixture *fixture) {
    http_server_close(fixture->server, on_closed, fixture);
    fixture->server = nullptr;
}

int http_server_teardown_fixture(void **state) {
    struct http_server_fixture *fixture = *state;
    if (fixture->server != nullptr) {
        http_server_stop(fixture);
        assert_true(client_run_until(&fixture->loop, http_server_is_closed, fixture));
    }
    uv_run(&fixture->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&fixture->loop), 0);
    free(fixture);
    return 0;
}

bool http_server_has_request(void *context) {
    return ((struct http_server_fixture *)context)->requests > 0;
}

int http_server_connect(struct http_server_fixture *fixture) {
    return client_connect("127.0.0.1", http_server_port(fixture->server));
}

void http_server_expect_reply_on(struct http_server_fixture *fixture, int fd) {
    struct reply reply;
    assert_true(client_send(&fixture->loop, fd, REQUEST, strlen(REQUEST)));
    client_receive(&fixture->loop, fd, false, &reply);
    assert_int_equal(reply.status, 200);
    assert_string_equal(reply.body, "hello");
    reply_free(&reply);
}

void http_server_expect_reply(struct http_server_fixture *fixture) {
    int fd = http_server_connect(fixture);
    http_server_expect_reply_on(fixture, fd);
    close(fd);
}
