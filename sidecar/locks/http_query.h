#ifndef GAVEL_LOCKS_HTTP_QUERY_H
#define GAVEL_LOCKS_HTTP_QUERY_H

#include "store/lock_step.h"

/* Parses the name and the query of a request for /v1/locks. */

constexpr int LOCK_QUERY_ID_MAX = 128; /* bytes */
constexpr int64_t LOCK_QUERY_TTL_MIN_NS = 100 * NS_PER_MS;
constexpr int64_t LOCK_QUERY_TIME_MAX_NS = 3600 * NS_PER_S;

/* What a request for /v1/locks says. Whatever it doesn't give is empty or 0. */
struct lock_query {
    char name[LOCK_NAME_MAX + 1];
    char id[LOCK_QUERY_ID_MAX + 1];
    int64_t ttl_ns, wait_ns;
    uint64_t slots, token;
};

/* `name` is from the path, and may be empty. `query` may be NULL. Unknown parameters are ignored.
 * Returns NULL, or a static text that says what is wrong. */
const char *lock_query_parse(struct lock_query *parsed, const char *name, const char *query);

#endif
