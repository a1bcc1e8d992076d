#include "base/log.h"
#include "http_server_kit.h"

#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

static void test_request_fields(void **state) {
    struct http_server_fixture *fixture = *state;
    http_server_start(fixture);
    struct reply reply;
    client_ask(&fixture->loop, "127.0.0.1", http_server_port(fixture->server),
               "OPTIONS /a%2Fb?c=%20d HTTP/1.1\r\nhost: one\r\n\r\n", &reply);
    assert_int_equal(reply.status, 200);
    assert_int_equal(fixture->last.method, HTTP_OPTIONS);
    assert_string_equal(fixture->last_path, "/a%2Fb");
    assert_string_equal(fixture->last_query, "c=%20d");
    assert_int_equal(fixture->last.host_count, 1);
    assert_true(fixture->last.needs_host);
    reply_free(&reply);
    /* A recent libmicrohttpd refuses a second Host header itself. */
    client_ask(&fixture->loop, "127.0.0.1", http_server_port(fixture->server),
               "GET / HTTP/1.1\r\nHost: one\r\nhost: two\r\n\r\n", &reply);
    assert_true(reply.status == 400 || fixture->last.host_count == 2);
    reply_free(&reply);
}

static void test_incomplete_request_times_out(void **state) {
    struct http_server_fixture *fixture = *state;
    fixture->setup.request_ms = 50;
    http_server_start(fixture);
    int silent = http_server_connect(fixture);
    int half = http_server_connect(fixture);
    assert_true(client_send(&fixture->loop, half, REQUEST, 10));
    assert_true(client_wait_closed(&fixture->loop, silent));
    assert_true(client_wait_closed(&fixture->loop, half));
    assert_int_equal(fixture->requests, 0);
    close(silent);
    close(half);
}

/* The limit is for the whole request, not for the time between two bytes. */
static void test_slow_request_times_out(void **state) {
    struct http_server_fixture *fixture = *state;
    fixture->setup.request_ms = 200;
    http_server_start(fixture);
    int fd = http_server_connect(fixture);
    bool open = client_send(&fixture->loop, fd, REQUEST, strlen(REQUEST) - 2);
    uint64_t give_up_ns = uv_hrtime() + UINT64_C(5000000000);
    while (open && uv_hrtime() < give_up_ns) {
        poll(nullptr, 0, 5); /* the pace of the drip */
        open = client_send(&fixture->loop, fd, "x", 1);
        client_turn(&fixture->loop, -1);
    }
    assert_false(open);
    assert_int_equal(fixture->requests, 0);
    close(fd);
}

static void test_stalled_reader_times_out(void **state) {
    struct http_server_fixture *fixture = *state;
    fixture->setup.request_ms = 200;
    http_server_start(fixture);
    int fd = http_server_connect(fixture);
    assert_true(client_send(&fixture->loop, fd, REQUEST_BIG, strlen(REQUEST_BIG)));
    for (uint64_t end_ns = uv_hrtime() + 400000000; uv_hrtime() < end_ns;) {
        client_turn(&fixture->loop, -1);
    }
    /* Only the part already sent arrives. */
    struct reply reply;
    client_receive(&fixture->loop, fd, false, &reply);
    assert_true(reply.closed);
    assert_true(reply.length < BIG_BYTES);
    reply_free(&reply);
    close(fd);
}

static void test_idle_connection_times_out(void **state) {
    struct http_server_fixture *fixture = *state;
    fixture->setup.idle_ms = 50;
    http_server_start(fixture);
    int fd = http_server_connect(fixture);
    http_server_expect_reply_on(fixture, fd);
    assert_true(client_wait_closed(&fixture->loop, fd));
    close(fd);
}

/* The end of the stream arrives together with a request and the start of another one. */
static void test_end_of_stream_with_data(void **state) {
    struct http_server_fixture *fixture = *state;
    http_server_start(fixture);
    int fd = http_server_connect(fixture);
    assert_true(send(fd, REQUEST "GET", strlen(REQUEST "GET"), MSG_NOSIGNAL) > 0);
    assert_int_equal(shutdown(fd, SHUT_WR), 0);
    struct reply reply;
    client_receive(&fixture->loop, fd, false, &reply);
    assert_int_equal(reply.status, 200);
    reply_free(&reply);
    assert_true(client_wait_closed(&fixture->loop, fd));
    close(fd);
}

static bool sleeps_for_long(void *context) {
    return uv_backend_timeout(context) > 10000;
}

/* The checks for disconnected peers pause until there is input again. */
static void test_idle_connection_causes_no_wakeups(void **state) {
    struct http_server_fixture *fixture = *state;
    http_server_start(fixture);
    int fd = http_server_connect(fixture);
    http_server_expect_reply_on(fixture, fd);
    assert_true(client_run_until(&fixture->loop, sleeps_for_long, &fixture->loop));
    assert_true(send(fd, "GET", strlen("GET"), MSG_NOSIGNAL) > 0);
    assert_int_equal(shutdown(fd, SHUT_WR), 0);
    assert_true(client_wait_closed(&fixture->loop, fd));
    close(fd);
}

static void test_longest_idle_is_evicted(void **state) {
    struct http_server_fixture *fixture = *state;
    http_server_start(fixture);
    int fds[CONNECTIONS_MIN];
    for (int i = 0; i < CONNECTIONS_MIN; i++) {
        fds[i] = http_server_connect(fixture);
        http_server_expect_reply_on(fixture, fds[i]);
    }
    http_server_expect_reply(fixture);
    assert_true(client_wait_closed(&fixture->loop, fds[0]));
    http_server_expect_reply_on(fixture, fds[1]);
    for (int i = 0; i < CONNECTIONS_MIN; i++) {
        close(fds[i]);
    }
}

/* The limit is at least CONNECTIONS_MIN. */
static void test_minimum_limit(void **state) {
    struct http_server_fixture *fixture = *state;
    fixture->setup.connection_limit = 1;
    http_server_start(fixture);
    int first = http_server_connect(fixture);
    http_server_expect_reply_on(fixture, first);
    http_server_expect_reply(fixture);
    http_server_expect_reply_on(fixture, first);
    close(first);
}

/* Connections use at most a quarter of RLIMIT_NOFILE. */
static void test_limit_follows_rlimit(void **state) {
    struct http_server_fixture *fixture = *state;
    fixture->setup.connection_limit = 256;
    struct rlimit before;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    const struct rlimit few = {.rlim_cur = 64, .rlim_max = before.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &few), 0);
    http_server_start(fixture);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);
    int fds[17];
    for (int i = 0; i < 17; i++) {
        fds[i] = http_server_connect(fixture);
        http_server_expect_reply_on(fixture, fds[i]);
    }
    assert_true(client_wait_closed(&fixture->loop, fds[0]));
    http_server_expect_reply_on(fixture, fds[1]);
    for (int i = 0; i < 17; i++) {
        close(fds[i]);
    }
}

static void test_silent_clients_are_evicted(void **state) {
    struct http_server_fixture *fixture = *state;
    http_server_start(fixture);
    int fds[5 * CONNECTIONS_MIN];
    for (int i = 0; i < 5 * CONNECTIONS_MIN; i++) {
        fds[i] = http_server_connect(fixture);
    }
    http_server_expect_reply(fixture);
    for (int i = 0; i < 5 * CONNECTIONS_MIN; i++) {
        close(fds[i]);
    }
}

static void test_pipelined_requests(void **state) {
    struct http_server_fixture *fixture = *state;
    http_server_start(fixture);
    int fd = http_server_connect(fixture);
    for (int i = 0; i < CONNECTIONS_MIN; i++) {
        assert_true(client_send(&fixture->loop, fd, REQUEST, strlen(REQUEST)));
    }
    for (int i = 0; i < CONNECTIONS_MIN; i++) {
        struct reply reply;
        client_receive(&fixture->loop, fd, false, &reply);
        assert_int_equal(reply.status, 200);
        reply_free(&reply);
    }
    assert_int_equal(fixture->requests, CONNECTIONS_MIN);
    close(fd);
}

/* Each bit of the path selects one property of the reply. */
static void reply_by_bits(void *, const struct http_request *request, struct http_reply *reply) {
    unsigned bits = (unsigned)strtoul(request->path + 1, nullptr, 10);
    reply->status = bits & 1 ? 503 : 200;
    http_reply_header(reply, "Fencing-Token", "%s", bits & 2 ? "17" : "18");
    if ((bits & 4) == 0) {
        http_reply_text(reply, bits & 8 ? "text/plain" : "application/json",
                        bits & 16 ? "hallo" : "hello");
    }
    if ((bits & 32) != 0) {
        http_reply_header(reply, "Retry-After", "1");
    }
}

static void expect_bits(struct http_server_fixture *fixture, int fd, unsigned bits) {
    char request[64];
    struct reply reply;
    snprintf(request, sizeof request, "GET /%u HTTP/1.1\r\nHost: x\r\n\r\n", bits);
    assert_true(client_send(&fixture->loop, fd, request, strlen(request)));
    client_receive(&fixture->loop, fd, false, &reply);
    assert_int_equal(reply.status, bits & 1 ? 503 : 200);
    assert_string_equal(reply_header(&reply, "Fencing-Token"), bits & 2 ? "17" : "18");
    assert_int_equal(reply_header(&reply, "Retry-After") != nullptr, (bits & 32) != 0);
    if ((bits & 4) != 0) {
        assert_int_equal(reply.length, 0);
        assert_null(reply_header(&reply, "Content-Type"));
    } else {
        assert_string_equal(reply.body, bits & 16 ? "hallo" : "hello");
        assert_string_equal(reply_header(&reply, "Content-Type"),
                            bits & 8 ? "text/plain" : "application/json");
    }
    reply_free(&reply);
}

/* The cached reply is used only if all properties are equal. */
static void test_cached_reply(void **state) {
    struct http_server_fixture *fixture = *state;
    fixture->setup.handle = reply_by_bits;
    http_server_start(fixture);
    int one = http_server_connect(fixture);
    int two = http_server_connect(fixture);
    for (unsigned i = 0; i < 128; i++) {
        unsigned bits = (i ^ i >> 1) & 63; /* neighbours differ in one bit */
        expect_bits(fixture, one, bits);
        expect_bits(fixture, two, bits);
        expect_bits(fixture, two, bits ^ 3);
        expect_bits(fixture, one, bits);
    }
    close(one);
    close(two);
}

static void test_one_request_per_connection(void **state) {
    struct http_server_fixture *fixture = *state;
    fixture->setup.idle_ms = 0;
    http_server_start(fixture);
    int fd = http_server_connect(fixture);
    struct reply reply;
    assert_true(client_send(&fixture->loop, fd, REQUEST, strlen(REQUEST)));
    client_receive(&fixture->loop, fd, false, &reply);
    assert_int_equal(reply.status, 200);
    assert_string_equal(reply_header(&reply, "Connection"), "close");
    reply_free(&reply);
    assert_true(client_wait_closed(&fixture->loop, fd));
    close(fd);
}

/* Without file descriptors, the server pauses accepting, does not spin, and recovers. */
static void test_out_of_descriptors(void **state) {
    struct http_server_fixture *fixture = *state;
    http_server_start(fixture);
    int waiting = http_server_connect(fixture);
    assert_true(send(waiting, REQUEST, strlen(REQUEST), MSG_NOSIGNAL) > 0);
    struct rlimit before;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &before), 0);
    const struct rlimit none = {.rlim_cur = 3, .rlim_max = before.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
    unsigned turns = 0;
    for (uint64_t end_ns = uv_hrtime() + 350000000; uv_hrtime() < end_ns; turns++) {
        uv_run(&fixture->loop, UV_RUN_ONCE);
    }
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &before), 0);
    assert_int_equal(fixture->requests, 0);
    assert_true(turns < 30);
    struct reply reply;
    client_receive(&fixture->loop, waiting, false, &reply);
    assert_int_equal(reply.status, 200);
    reply_free(&reply);
    close(waiting);
}

static void test_create_error(void **state) {
    struct http_server_fixture *fixture = *state;
    http_server_start(fixture);
    fixture->setup.port = http_server_port(fixture->server);
    struct error error = {.text = ""};
    assert_null(http_server_create(&fixture->setup, &error));
    assert_non_null(strstr(error.text, "--test: cannot listen on 127.0.0.1:"));
    http_server_expect_reply(fixture);
}

static void test_decode(void **) {
    char text[8];
    assert_true(http_server_decode("a%2fB", 5, text, sizeof text));
    assert_string_equal(text, "a/B");
    assert_true(http_server_decode("", 0, text, sizeof text));
    assert_string_equal(text, "");
    assert_true(http_server_decode("1234567", 7, text, sizeof text));
    static const char *const bad[] = {"%",   "%4",   "a%4", "%zz",  "%0g",
                                      "%00", "a%0a", "%7f", "\x01", "12345678"};
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        assert_false(http_server_decode(bad[i], strlen(bad[i]), text, sizeof text));
    }
    /* The escape is longer than the segment. */
    assert_false(http_server_decode("a%41", 3, text, sizeof text));
}

int main(void) {
    log_setup(true, LOG_ERROR);
#define TEST(name)                                                                                 \
    cmocka_unit_test_setup_teardown(name, http_server_setup_fixture, http_server_teardown_fixture)
    const struct CMUnitTest tests[] = {
        TEST(test_request_fields),
        TEST(test_incomplete_request_times_out),
        TEST(test_slow_request_times_out),
        TEST(test_stalled_reader_times_out),
        TEST(test_idle_connection_times_out),
        TEST(test_end_of_stream_with_data),
        TEST(test_idle_connection_causes_no_wakeups),
        TEST(test_longest_idle_is_evicted),
        TEST(test_silent_clients_are_evicted),
        TEST(test_minimum_limit),
        TEST(test_limit_follows_rlimit),
        TEST(test_pipelined_requests),
        TEST(test_one_request_per_connection),
        TEST(test_cached_reply),
        TEST(test_out_of_descriptors),
        TEST(test_create_error),
        cmocka_unit_test(test_decode),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
