#ifndef GAVEL_STORE_REDIS_CONNECTION_SERVER_CLOCK_H
#define GAVEL_STORE_REDIS_CONNECTION_SERVER_CLOCK_H

#include "election/reply.h"

/* Detects steps of the server's clock against CLOCK_BOOTTIME, from one reply to the next. Also
 * detects a stopped clock, with which keys never expire. */
struct redis_server_clock {
    bool known;
    char server[SERVER_ID_MAX];
    int64_t low_ns, high_ns;  /* bounds of the server's clock minus BOOTTIME */
    int64_t mark_us, mark_ns; /* an earlier reading, and its BOOTTIME */
    bool stopped;             /* since then it ran at less than a quarter of real time */
};

struct clock_sample {
    const char *server; /* empty: unknown */
    int64_t server_now_us;
    int64_t sent_ns, arrived_ns; /* BOOTTIME */
};

/* Returns the size of a step above the margin, else 0. Starts over if the server has changed or is
 * unknown. */
int64_t redis_server_clock_measure(struct redis_server_clock *clock,
                                   const struct clock_sample *sample, int64_t margin_ns);

/* What replies have shown of the server behind one pipeline. In a cluster each node has its own. */
struct redis_peer {
    struct redis_server_clock clock;
    char server[SERVER_ID_MAX]; /* identity from the last reply */
    bool is_process;            /* as in the handshake; a virtual node is not */
};

#endif
