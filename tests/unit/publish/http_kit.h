#ifndef GAVEL_TESTS_PUBLISH_HTTP_KIT_H
#define GAVEL_TESTS_PUBLISH_HTTP_KIT_H

#include "kit/http_client.h"
#include "publish/http.h"

/* The HTTP API on a loop that runs in this thread. The board has two elections, but only the first
 * one is visible until a test sets its count to 2. */
#define HOST "Host: localhost\r\n\r\n"
constexpr uint64_t TOKEN = 1796157414879;

struct http_fixture {
    uv_loop_t loop;
    struct board_entry entries[2];
    struct board board;
    struct counters counters;
    const char *host;
    struct http_api *api;
};

/* For cmocka, with the API on localhost or not started yet. The teardown checks that no handles are
 * left. */
int http_setup_fixture(void **state);
int http_setup_without_api(void **state);
int http_teardown_fixture(void **state);

void http_start(struct http_fixture *fixture);
void http_stop(struct http_fixture *fixture);

void http_set_leader(struct board_entry *entry, int64_t lease_ns);
void http_set_follower(struct board_entry *entry, const char *holder);

/* Sends a request to 127.0.0.1. */
void http_request(struct http_fixture *fixture, const char *request, struct reply *reply);

/* Sends a GET with this Host header and checks the status. */
void http_expect_host(struct http_fixture *fixture, const char *host, int status);

#endif
