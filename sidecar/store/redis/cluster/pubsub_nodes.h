#ifndef GAVEL_STORE_REDIS_CLUSTER_PUBSUB_NODES_H
#define GAVEL_STORE_REDIS_CLUSTER_PUBSUB_NODES_H

#include "store/redis/cluster/cluster.h"
#include "store/redis/connection/subscriber.h"

/*
 * Chooses where to subscribe in a Redis Cluster. Each node passes on all releases, so any one would
 * do. But only nodes that get requests are seen to fail soon. If there are several, a second
 * subscriber listens on another one, so that a silent node delays no handover elsewhere.
 */
struct redis_pubsub_nodes {
    const struct redis_cluster *cluster;
    struct redis_subscriber *first;
    struct resolver *first_resolver;
    struct redis_subscriber second;
    struct resolver second_resolver;
};

/* Owned by the caller, like a subscriber. `resolver` is that of `first`. */
void redis_pubsub_nodes_init(struct redis_pubsub_nodes *pubsub, const struct redis_cluster *cluster,
                             struct redis_subscriber *first, struct resolver *resolver);
/* A node has connected, or has problems. */
void redis_pubsub_nodes_review(struct redis_pubsub_nodes *pubsub);
/* Closes the second subscriber. */
void redis_pubsub_nodes_close(struct redis_pubsub_nodes *pubsub);

#endif
