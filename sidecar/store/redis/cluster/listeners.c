#include "store/redis/cluster/listeners.h"

#include <stdio.h>

static struct redis_endpoint node_of(const struct resolver *resolver) {
    struct redis_endpoint node = {.port = resolver->port};
    snprintf(node.host, sizeof node.host, "%s", resolver->host);
    return node;
}

/* Moves the subscriber unless it is on a good node. Returns false if there is none. */
static bool place(const struct redis_listeners *listeners, struct redis_subscriber *subscriber,
                  struct resolver *resolver, const struct redis_endpoint *except) {
    struct redis_endpoint current = node_of(resolver);
    const struct redis_endpoint *node =
        redis_cluster_good_node(listeners->cluster, &current, except);
    if (node != nullptr && !redis_endpoint_is_same(node, &current)) {
        resolver_set_host(resolver, node->host, node->port);
        redis_subscriber_move(subscriber);
    }
    return node != nullptr;
}

void redis_listeners_init(struct redis_listeners *listeners, const struct redis_cluster *cluster,
                          struct redis_subscriber *first, struct resolver *resolver) {
    struct redis_subscriber_setup setup = first->setup;
    listeners->cluster = cluster;
    listeners->first = first;
    listeners->first_resolver = resolver;
    resolver_init(&listeners->second_resolver, resolver->loop, resolver->handles, "", 0);
    setup.connector.resolver = &listeners->second_resolver;
    redis_subscriber_init(&listeners->second, &setup);
}

void redis_listeners_review(struct redis_listeners *listeners) {
    place(listeners, listeners->first, listeners->first_resolver, nullptr);
    struct redis_endpoint taken = node_of(listeners->first_resolver);
    if (listeners->first->state == REDIS_SUBSCRIBER_IDLE ||
        !place(listeners, &listeners->second, &listeners->second_resolver, &taken)) {
        redis_subscriber_stop(&listeners->second);
    } else if (listeners->second.state == REDIS_SUBSCRIBER_IDLE) {
        redis_subscriber_kick(&listeners->second);
    }
}

void redis_listeners_close(struct redis_listeners *listeners) {
    redis_subscriber_close(&listeners->second);
}
