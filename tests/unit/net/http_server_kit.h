#ifndef GAVEL_TESTS_NET_HTTP_SERVER_KIT_H
#define GAVEL_TESTS_NET_HTTP_SERVER_KIT_H

#include "kit/http_client.h"
#include "net/http_server.h"

/* An HTTP server for tests, on a loop that runs in this thread. The reply to "/big" has BIG_BYTES,
 * all others are "hello". */
constexpr int CONNECTIONS_MIN = 8; /* no server has a lower limit */
constexpr size_t BIG_BYTES = (size_t)16 * 1024 * 1024;
#define REQUEST "GET /a HTTP/1.1\r\nHost: x\r\n\r\n"
#define REQUEST_BIG "GET /big HTTP/1.1\r\nHost: x\r\n\r\n"

struct http_server_fixture {
    uv_loop_t loop;
    struct http_server *server;
    struct http_server_setup setup;
    unsigned requests;
    bool closed;
    struct http_request last;
    char last_path[HTTP_TARGET_MAX + 1];
    char last_query[HTTP_TARGET_MAX + 1];
};

/* For cmocka. The setup does not start the server. The teardown closes it if necessary, and checks
 * that no handles are left. */
int http_server_setup_fixture(void **state);
int http_server_teardown_fixture(void **state);

void http_server_start(struct http_server_fixture *fixture);
/* Starts closing the server. */
void http_server_stop(struct http_server_fixture *fixture);

/* For client_run_until(). */
bool http_server_has_request(void *context);
bool http_server_is_closed(void *context);

int http_server_connect(struct http_server_fixture *fixture);
/* Sends a request on this connection, or on a new one, and expects "hello". */
void http_server_expect_reply_on(struct http_server_fixture *fixture, int fd);
void http_server_expect_reply(struct http_server_fixture *fixture);

#endif
