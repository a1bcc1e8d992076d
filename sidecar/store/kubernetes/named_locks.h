#ifndef GAVEL_STORE_KUBERNETES_NAMED_LOCKS_H
#define GAVEL_STORE_KUBERNETES_NAMED_LOCKS_H

#include "store/cas/kv_rest.h"
#include "store/kubernetes/lease.h"

/* The named locks of a namespace are the annotations of one Lease, so that a Role can name it. */
#define KUBE_LOCKS_LEASE "gavel-locks"

/* Writers don't compare the number of items, so each may pass the limit by one step. Annotations
 * may have 256 KiB, which is room for 800 items with the longest names. */
#define KUBE_LOCK_ITEMS_MAX 200
#define KUBE_LOCK_CHANGES_MAX 32

struct kube_locks {
    struct kv kv;
    const struct leases *leases;
};

/* `locks` is zeroed. The rest is done on `kv`. */
void kube_locks_init(struct kube_locks *locks, struct cas_store *store,
                     const struct leases *leases);

#endif
