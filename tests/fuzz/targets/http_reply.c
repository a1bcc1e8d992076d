/* The input is a server's reply to the HTTP client, which then closes the connection. Each request
 * must end once, with a reply within its limits or an error. */
#include "kit/fake_http_server.h"
#include "net/http_client.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int REPLY_MAX = 100;

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static bool is_final(int status) {
    return status == 101 || (status >= 200 && status <= 999);
}

static void on_chunk(void *, int status, const char *bytes, size_t size) {
    require(is_final(status));
    require(size > 0 && bytes[size] == '\0');
}

static void on_done(void *context, const struct http_client_reply *reply) {
    unsigned *left = context;
    require(reply->status == 0 || is_final(reply->status));
    require(reply->status != 0 || reply->error != nullptr);
    require(reply->size <= REPLY_MAX && reply->body[reply->size] == '\0');
    require(reply->error == nullptr || reply->error[0] != '\0');
    require(*left > 0);
    --*left;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    uv_loop_t loop;
    struct fake_http_server server = {
        .reply = (const char *)data, .reply_size = size, .close = true};
    char url[64];
    unsigned left = 3;
    require(uv_loop_init(&loop) == 0);
    fake_http_server_start(&server, &loop, "127.0.0.1");
    struct http_client *client = http_client_create(&loop, nullptr);
    snprintf(url, sizeof url, "http://127.0.0.1:%u/", (unsigned)server.port);
    struct http_client_request request = {.method = "GET",
                                          .url = url,
                                          .timeout_ms = 1000,
                                          .reply_max = REPLY_MAX,
                                          .done = on_done,
                                          .context = &left};
    http_client_send(client, &request);
    request.status_only = true;
    http_client_send(client, &request);
    request.status_only = false;
    request.chunk = on_chunk;
    http_client_send(client, &request);
    while (left > 0) {
        uv_run(&loop, UV_RUN_ONCE);
    }
    http_client_close(client);
    fake_http_server_stop(&server);
    uv_run(&loop, UV_RUN_DEFAULT);
    require(uv_loop_close(&loop) == 0);
    return 0;
}
