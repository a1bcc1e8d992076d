#ifndef GAVEL_TESTS_HEALTH_KIT_H
#define GAVEL_TESTS_HEALTH_KIT_H

#include "health/health.h"
#include "kit/http_client.h"
#include "publish/http.h"

/* A health listener on all addresses, on a loop that runs in this thread. The board has two
 * elections, but only the first one is visible until a test sets its count to 2. */
#define END "\r\nHost: 10.1.2.3:4041\r\n\r\n"
constexpr uint64_t TOKEN = 1796157414879;

struct health_fixture {
    uv_loop_t loop;
    struct board_entry entries[2];
    struct election_counters election_counters[2];
    struct board board;
    struct counters counters;
    struct store_status store;
    struct health *health;
    struct http_api *api;
};

/* For cmocka. The teardown also closes `api`, and checks that no handles are left. */
int health_setup_fixture(void **state);
int health_teardown_fixture(void **state);

void health_set_leader(struct board_entry *entry, int64_t lease_ns);

/* Sends a request to 127.0.0.1. */
void health_request(struct health_fixture *fixture, const char *request, struct reply *reply);

/* The same, and checks the reply. `body` may be NULL. */
void health_expect(struct health_fixture *fixture, const char *request, int status,
                   const char *body);

#endif
