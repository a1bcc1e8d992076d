#ifndef GAVEL_STORE_REDIS_CONNECTION_SUBSCRIBER_H
#define GAVEL_STORE_REDIS_CONNECTION_SUBSCRIBER_H

#include "net/backoff.h"
#include "store/redis/connection/master.h"
#include "store/redis/requests.h"

/*
 * Subscribes to the releases of all elections, on its own connection. Messages only make a takeover
 * faster. Nothing else depends on them, so a lost or refused subscription is no error.
 * The connection is tested every 10 s, and only every 10 to 30 s while the server is slow.
 */
struct redis_subscriber_setup {
    struct redis_connector_setup connector; /* the subscriber sets the callbacks */
    struct redis_sentinels *sentinels;      /* NULL: the URL names the server itself */
    const struct redis_timing *timing;
    struct store_status *status;
    const char *namespace_;
    const char *const *elections;
    size_t count;
    /* Instead of the elections' channels, with a `count` of 1. Its messages go to on_text. */
    const char *channel;
    void (*on_text)(void *context, const redisReply *text);
    /* May close the subscriber. */
    void (*on_release)(void *context, size_t election, const struct redis_release *release);
    /* Subscribed, or failed for now. May be called again. */
    void (*on_settled)(void *context);
    void *context;
};

enum redis_subscriber_state {
    REDIS_SUBSCRIBER_IDLE,
    REDIS_SUBSCRIBER_CONNECTING,
    REDIS_SUBSCRIBER_SUBSCRIBING, /* SUBSCRIBE is pending */
    REDIS_SUBSCRIBER_LISTENING,
    REDIS_SUBSCRIBER_PAUSING, /* before the next attempt */
    REDIS_SUBSCRIBER_DENIED,  /* the same, but for much longer */
};

struct redis_subscriber {
    struct redis_subscriber_setup setup;
    struct redis_route route;
    struct timer timer;
    enum redis_subscriber_state state;
    struct redis_stream *stream;
    size_t confirmed;
    bool checking;   /* a SUBSCRIBE is pending that only tests the connection */
    bool put_off;    /* that test is late, because the server is slow */
    bool one_by_one; /* the server refuses channels of several slots in one command */
    struct backoff backoff;
};

/* Owned by the caller. Must outlive everything counted in the connector's `handles`. */
void redis_subscriber_init(struct redis_subscriber *subscriber,
                           const struct redis_subscriber_setup *setup);
/* Starts, ends a pause early, or leaves a connection that may be stuck since an outage. */
void redis_subscriber_kick(struct redis_subscriber *subscriber);
/* Tests the connection now if that is due soon. Beside a request, it needs no wake-up of its own.
 */
void redis_subscriber_check_early(struct redis_subscriber *subscriber);
/* Closes the connection. It is idle until the next kick. */
void redis_subscriber_stop(struct redis_subscriber *subscriber);
/* The master has moved: reconnects, unless idle or denied. */
void redis_subscriber_move(struct redis_subscriber *subscriber);
/* Connects at once, if there is no connection: the way to the server or the login have changed. */
void redis_subscriber_reload(struct redis_subscriber *subscriber);
/* Returns false while a subscription is being set up. */
[[nodiscard]] bool redis_subscriber_is_settled(const struct redis_subscriber *subscriber);
/* No callbacks after this. */
void redis_subscriber_close(struct redis_subscriber *subscriber);

#endif
