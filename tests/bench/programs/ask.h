#ifndef GAVEL_BENCH_ASK_H
#define GAVEL_BENCH_ASK_H

#include <stddef.h>
#include <stdint.h>

/* A server and the request to send to it. */
struct target {
    const char *address; /* a Unix socket's path, or a port on 127.0.0.1 */
    bool http;           /* the reply is HTTP with a Content-Length; otherwise it is one line */
    const char *request;
    size_t request_length;
};

int64_t now_ns(void); /* CLOCK_MONOTONIC */

/* Returns a connected blocking socket. Exits on failure. */
int target_connect(const struct target *target);

/* Where the first reply in the buffer ends, or 0 if it is incomplete. The buffer ends with a NUL.
 */
size_t target_reply_end(const struct target *target, const char *buffer, size_t length);

/* `clients` connections with one pending request each. pool_run returns the number of replies
 * within the duration. */
struct pool;
struct pool *pool_create(const struct target *target, unsigned clients);
uint64_t pool_run(struct pool *pool, int64_t duration_ns);

#endif
