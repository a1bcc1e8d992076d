#ifndef GAVEL_STORE_ETCD_NAMED_LOCKS_H
#define GAVEL_STORE_ETCD_NAMED_LOCKS_H

#include "store/cas/kv_rest.h"
#include "store/etcd/gateway.h"
#include "store/etcd/lock_keys.h"

/* Named locks are keys under PREFIX NAMESPACE "/_locks/". No election begins with "_". */
struct etcd_locks {
    struct kv kv;
    struct etcd_gateway *gateway;
    char root[ETCD_LOCK_ROOT_MAX];
};

/* `locks` is zeroed. The rest is done on `kv`. */
void etcd_locks_init(struct etcd_locks *locks, struct etcd_gateway *gateway);

#endif
