#ifndef GAVEL_TESTS_HTTP_CLIENT_H
#define GAVEL_TESTS_HTTP_CLIENT_H

#include <stddef.h>
#include <stdint.h>
#include <uv.h>

/*
 * A small HTTP client for tests of a server on `loop` in the same thread. Its functions run the
 * loop while they wait, for at most CLIENT_TIMEOUT_MS.
 */
constexpr int CLIENT_TIMEOUT_MS = 5000;

struct reply {
    int status; /* 0: no complete reply */
    char head[4096];
    char *body; /* NUL-terminated; free with reply_free() */
    size_t length;
    bool closed; /* the server closed the connection */
};

/* Returns a non-blocking descriptor. The test fails if it cannot connect. */
int client_connect(const char *address, uint16_t port);

/* Sends everything. Returns false if the server closed the connection. */
bool client_send(uv_loop_t *loop, int fd, const void *bytes, size_t length);

/* Receives the next reply. `head_only`: the request was HEAD, so no body follows. */
void client_receive(uv_loop_t *loop, int fd, bool head_only, struct reply *reply);

/* Sends one request on a new connection and receives the reply. */
void client_ask(uv_loop_t *loop, const char *address, uint16_t port, const char *request,
                struct reply *reply);

/* Waits up to 20 ms for the loop or, unless `fd` is negative, for input on it. Then runs the loop
 * once. */
void client_turn(uv_loop_t *loop, int fd);

/* Returns false if the server does not close the connection in time. */
bool client_wait_closed(uv_loop_t *loop, int fd);

/* Runs the loop until `done(context)`. Returns false on timeout. */
bool client_run_until(uv_loop_t *loop, bool (*done)(void *context), void *context);

/* Returns the value of a header, or NULL. Valid until the next call. */
const char *reply_header(const struct reply *reply, const char *name);
void reply_free(struct reply *reply);

#endif
