#ifndef GAVEL_STORE_ETCD_ENDPOINT_CHECK_H
#define GAVEL_STORE_ETCD_ENDPOINT_CHECK_H

#include "store/etcd/reply.h"
#include "store/kv/rest.h"

/* Checks that all endpoints of a list belong to one cluster. It asks each for its cluster, until
 * all have answered and agree. If they differ, it also asks which clusters have keys in our
 * namespace. One endpoint alone is never asked. */
struct etcd_endpoint_check;

struct etcd_endpoint_check_setup {
    struct kv *store;
    const struct etcd_url *url;
    const struct etcd_login *login;
    struct etcd_cluster *cluster;   /* gets the results */
    void (*changed)(void *context); /* there is a result, or the first wait is over */
    void *context;
};

struct etcd_endpoint_check *
etcd_endpoint_check_create(const struct etcd_endpoint_check_setup *setup);
/* Asks soon if anything is unknown. The first call starts the first wait. */
void etcd_endpoint_check_continue(struct etcd_endpoint_check *check);
/* Whether other requests should wait for the first answers. */
[[nodiscard]] bool etcd_endpoint_check_is_starting(const struct etcd_endpoint_check *check);
/* Drops the requests in flight, because the URL has changed. */
void etcd_endpoint_check_reset(struct etcd_endpoint_check *check);
/* Free it once the store's handles are closed. */
void etcd_endpoint_check_close(struct etcd_endpoint_check *check);
void etcd_endpoint_check_free(struct etcd_endpoint_check *check);

#endif
