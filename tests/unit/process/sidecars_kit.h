#ifndef GAVEL_TESTS_SIDECARS_KIT_H
#define GAVEL_TESTS_SIDECARS_KIT_H

#include "members/state.h"
#include "publish/socket_handler.h"

/*
 * Whole sidecars in this thread, with their real listeners, on the example store. They have the
 * default times, and one election, "billing". The clock of the whole process is simulated: it jumps
 * to the next timer whenever all sidecars are idle. Random numbers come from a seed.
 */
constexpr int VERBS_MAX = 32;

enum node_name { NODE_A, NODE_B, NODE_GUEST, NODES };

struct node {
    const char *identity;
    char path[108]; /* of the socket */
    uint16_t port;
    bool frozen; /* its loop doesn't run; set by the test */
    bool draining;

    /* These are valid only while node_is_up(). */
    struct socket_server *socket;
    const struct board *board;
    const struct counters *counters;
    const struct group *group;
    const char *verbs[VERBS_MAX + 1]; /* terminated by NULL */

    uv_loop_t *loop; /* private, like the rest */
    uv_signal_t *term;
    uv_signal_cb on_term;
    int owner_link;
};
extern struct node nodes[NODES];

struct sidecars_setup {
    const char *directory; /* for the sockets */
    uint64_t seed;
    bool guest; /* also start the private sidecar of an operator's command */
    bool trace; /* print the log and all traffic */
    /* Called once "a" leads and "b" follows. */
    void (*play)(void *context);
    void *context;
};

/* Starts the sidecars on an empty store, plays, and drains them. Fails unless all end with status 0
 * and have closed their sockets. */
void sidecars_run(const struct sidecars_setup *setup);

/* Runs each loop once. If all were idle, it advances the clock instead, but not beyond `until_ns`,
 * and returns false. */
bool sidecars_turn(int64_t until_ns);
/* Runs the loops until they are idle. */
void sidecars_settle(void);
int64_t sidecars_now_ns(void);
size_t sidecars_open_sockets(void);

bool node_is_up(const struct node *node);
/* As SIGTERM does. Does nothing the second time. */
void node_drain(struct node *node);

[[gnu::format(printf, 1, 2)]] void trace(const char *format, ...);
/* Prints the text and aborts. */
[[noreturn]] [[gnu::format(printf, 1, 2)]] void die(const char *format, ...);

#endif
