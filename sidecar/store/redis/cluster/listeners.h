#ifndef GAVEL_STORE_REDIS_CLUSTER_LISTENERS_H
#define GAVEL_STORE_REDIS_CLUSTER_LISTENERS_H

#include "store/redis/cluster/cluster.h"
#include "store/redis/connection/subscriber.h"

/*
 * Chooses where to subscribe in a Redis Cluster. Each node passes on all releases, so any one would
 * do. But only nodes that get requests are seen to fail soon. If there are several, a second
 * subscriber listens on another one, so that a silent node delays no handover elsewhere.
 */
struct redis_listeners {
    const struct redis_cluster *cluster;
    struct redis_subscriber *first;
    struct resolver *first_resolver;
    struct redis_subscriber second;
    struct resolver second_resolver;
};

/* Owned by the caller, like a subscriber. `resolver` is that of `first`. */
void redis_listeners_init(struct redis_listeners *listeners, const struct redis_cluster *cluster,
                          struct redis_subscriber *first, struct resolver *resolver);
/* A node has connected, or has problems. */
void redis_listeners_review(struct redis_listeners *listeners);
/* Closes the second subscriber. */
void redis_listeners_close(struct redis_listeners *listeners);

#endif
