#include "store/redis/cluster/pubsub_nodes.h"

#include <stdio.h>

static struct redis_endpoint node_of(const struct resolver *resolver) {
    struct redis_endpoint node = {.port = resolver->port};
    snprintf(node.host, sizeof node.host, "%s", resolver->host);
    return node;
}

/* Moves the subscriber unless it is on a good node. Returns false if there is none. */
static bool place(const struct redis_pubsub_nodes *pubsub, struct redis_subscriber *subscriber,
                  struct resolver *resolver, const struct redis_endpoint *except) {
    struct redis_endpoint current = node_of(resolver);
    const struct redis_endpoint *node = redis_cluster_good_node(pubsub->cluster, &current, except);
    if (node != nullptr && !redis_endpoint_is_same(node, &current)) {
        resolver_set_host(resolver, node->host, node->port);
        redis_subscriber_move(subscriber);
    }
    return node != nullptr;
}

void redis_pubsub_nodes_init(struct redis_pubsub_nodes *pubsub, const struct redis_cluster *cluster,
                             struct redis_subscriber *first, struct resolver *resolver) {
    struct redis_subscriber_setup setup = first->setup;
    pubsub->cluster = cluster;
    pubsub->first = first;
    pubsub->first_resolver = resolver;
    resolver_init(&pubsub->second_resolver, resolver->loop, resolver->handles, "", 0);
    setup.connector.resolver = &pubsub->second_resolver;
    redis_subscriber_init(&pubsub->second, &setup);
}

void redis_pubsub_nodes_review(struct redis_pubsub_nodes *pubsub) {
    place(pubsub, pubsub->first, pubsub->first_resolver, nullptr);
    struct redis_endpoint taken = node_of(pubsub->first_resolver);
    if (pubsub->first->state == REDIS_SUBSCRIBER_IDLE ||
        !place(pubsub, &pubsub->second, &pubsub->second_resolver, &taken)) {
        redis_subscriber_stop(&pubsub->second);
    } else if (pubsub->second.state == REDIS_SUBSCRIBER_IDLE) {
        redis_subscriber_kick(&pubsub->second);
    }
}

void redis_pubsub_nodes_close(struct redis_pubsub_nodes *pubsub) {
    redis_subscriber_close(&pubsub->second);
}
