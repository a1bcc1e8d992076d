#ifndef GAVEL_TESTS_NET_HTTPD_KIT_H
#define GAVEL_TESTS_NET_HTTPD_KIT_H

#include "kit/http_client.h"
#include "net/httpd.h"

/* An HTTP server for tests, on a loop that runs in this thread. The reply to "/big" has BIG_BYTES,
 * all others are "hello". */
constexpr int CONNECTIONS_MIN = 8; /* no server has a lower limit */
constexpr size_t BIG_BYTES = (size_t)16 * 1024 * 1024;
#define REQUEST "GET /a HTTP/1.1\r\nHost: x\r\n\r\n"
#define REQUEST_BIG "GET /big HTTP/1.1\r\nHost: x\r\n\r\n"

struct httpd_fixture {
    uv_loop_t loop;
    struct httpd *httpd;
    struct httpd_setup setup;
    unsigned requests;
    bool closed;
    struct httpd_request last;
    char last_path[HTTPD_TARGET_MAX + 1];
    char last_query[HTTPD_TARGET_MAX + 1];
};

/* For cmocka. The setup does not start the server. The teardown closes it if necessary, and checks
 * that no handles are left. */
int httpd_setup_fixture(void **state);
int httpd_teardown_fixture(void **state);

void httpd_start(struct httpd_fixture *fixture);
/* Starts closing the server. */
void httpd_stop(struct httpd_fixture *fixture);

/* For client_run_until(). */
bool httpd_has_request(void *context);
bool httpd_is_closed(void *context);

int httpd_connect(struct httpd_fixture *fixture);
/* Sends a request on this connection, or on a new one, and expects "hello". */
void httpd_expect_reply_on(struct httpd_fixture *fixture, int fd);
void httpd_expect_reply(struct httpd_fixture *fixture);

#endif
