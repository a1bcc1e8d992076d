#ifndef GAVEL_STORE_REDIS_CLUSTER_TOPOLOGY_H
#define GAVEL_STORE_REDIS_CLUSTER_TOPOLOGY_H

#include "base/log.h"
#include "net/backoff.h"
#include "store/redis/cluster/slots.h"
#include "store/redis/connection/connector.h"
#include "store/redis/connection/timing.h"

/*
 * Keeps the map of a Redis Cluster. Reads it on a short connection of its own, from the known nodes
 * and the server in the URL (the seed) in turn, because any one of them may be silent or outdated.
 *
 * An address may pass to another cluster, which has other locks. So a map must share a node with
 * the last one. The seed decides only if it answers while all known nodes fail.
 */
struct redis_topology_setup {
    struct redis_connector_setup connector; /* topology.c sets the callbacks and the resolver */
    const struct redis_timing *timing;
    int64_t backoff_max_ns;
    /* Whether a node has problems, so that it is better to ask another one. */
    bool (*is_troubled)(void *context, const struct redis_endpoint *node);
    void (*on_map)(void *context);
    /* One attempt has failed, and another one follows. */
    void (*on_failed)(void *context, enum redis_connect_failure failure, const char *text);
    /* The result of redis_topology_check_seed(). `problem`: NULL, or the rest of a sentence about
     * the URL. */
    void (*on_seed)(void *context, const char *problem);
    void *context;
};

/* Owned by the caller. Must outlive everything counted in the connector's `handles`. */
struct redis_topology {
    struct redis_slots *map;            /* NULL: none yet */
    char refusal[REDIS_CONNECTOR_TEXT]; /* why the map only has the seed; empty: it is a real one */

    struct redis_topology_setup setup; /* private, like the rest */
    struct resolver resolver;
    struct redis_connector connector;
    struct timer timer;
    struct backoff pace;       /* between maps that are wanted in quick succession */
    struct redis_slots *fresh; /* of the running attempt */
    char fresh_refusal[REDIS_CONNECTOR_TEXT];
    struct redis_endpoint hint; /* to ask next; port 0: none */
    size_t turn;
    unsigned failures; /* in a row */
    bool stranger;     /* the seed has last shown another cluster ... */
    unsigned outlived; /* ... and so many attempts have failed while it did */
    int64_t mapped_ns; /* BOOTTIME of the last map */
    bool running, at_seed, checks_seed;
    bool saw_other_cluster; /* in this attempt */
    bool wanted;            /* something has changed since the running attempt began */
    struct log_limit limit;
};

/* Starts to read the first map. */
void redis_topology_init(struct redis_topology *topology, const struct redis_topology_setup *setup);
/* Reads the map again soon, from `hint` if that is not NULL. */
void redis_topology_refresh(struct redis_topology *topology, const struct redis_endpoint *hint);
/* The URL has another host or port: finds out whether that is the same cluster. */
void redis_topology_check_seed(struct redis_topology *topology);
/* Starts over at once if attempts are failing: the URL or the login have changed. */
void redis_topology_reload(struct redis_topology *topology);

/* For the handshake of another connection. Returns false unless the reply to CLUSTER SLOTS is from
 * our cluster. */
[[nodiscard]] bool redis_topology_recognizes(const struct redis_topology *topology,
                                             struct redis_handshake *handshake,
                                             const redisReply *reply);

/* No callbacks after this. The map stays until redis_topology_finish(). */
void redis_topology_close(struct redis_topology *topology);
void redis_topology_finish(struct redis_topology *topology);

#endif
