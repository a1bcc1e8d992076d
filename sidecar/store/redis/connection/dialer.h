#ifndef GAVEL_STORE_REDIS_CONNECTION_DIALER_H
#define GAVEL_STORE_REDIS_CONNECTION_DIALER_H

#include "store/redis/connection/master.h"

/*
 * Tries to connect to the master until it succeeds. A silent server may be gone or only slow, so
 * there are two kinds of attempts. Quick ones follow each other with backoff: they skip dead
 * addresses, and find a server soon after it is back. Once one has timed out, a patient attempt
 * runs beside them, in which each step may take as long as a useful reply.
 *
 * A server that accepts connections but stays silent for longer than a lease may be overloaded by
 * these very attempts. Then the quick ones become rarer and the patient one waits longer.
 */
struct redis_dialer_setup {
    struct redis_connector_setup connector; /* the dialer sets the callbacks */
    struct redis_sentinels *sentinels;      /* NULL: the URL names the server itself */
    const struct redis_timing *timing;
    int64_t backoff_max_ns;
    /* The dialer has stopped, and the callee owns the stream. */
    void (*on_open)(void *context, struct redis_stream *stream);
    /* One attempt has failed, and the dialer continues. */
    void (*on_failed)(void *context, enum redis_connect_failure failure, const char *text);
    void *context;
};

struct redis_attempt {
    struct redis_dialer *dialer;
    struct redis_route route;
    bool running;
    int64_t started_ns; /* BOOTTIME */
};

/* Owned by the caller. Must outlive everything counted in the connector's `handles`. */
struct redis_dialer {
    struct redis_dialer_setup setup;
    struct redis_attempt quick, patient;
    const struct redis_attempt *winner; /* valid from on_open until the next start */
    struct timer timer;                 /* for the next quick attempt */
    struct backoff backoff;             /* the owner resets it once a connection has worked */
    int64_t stalled_ns; /* BOOTTIME since which the server accepts but is silent; 0: it is not */
    bool active;
};

constexpr int64_t REDIS_AUTH_PAUSE_NS = NS_PER_S; /* after a refused login */

void redis_dialer_init(struct redis_dialer *dialer, const struct redis_dialer_setup *setup);
/* Cancels running attempts, and starts over after the pause. Never calls back before it returns. */
void redis_dialer_start(struct redis_dialer *dialer, int64_t pause_ns);
void redis_dialer_stop(struct redis_dialer *dialer);
/* The master that is being tried, or was tried last. Port 0: none. */
const struct redis_master *redis_dialer_master(const struct redis_dialer *dialer);
void redis_dialer_close(struct redis_dialer *dialer);

#endif
