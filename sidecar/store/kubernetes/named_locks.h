#ifndef GAVEL_STORE_KUBERNETES_NAMED_LOCKS_H
#define GAVEL_STORE_KUBERNETES_NAMED_LOCKS_H

#include "store/kubernetes/lease.h"
#include "store/kv/rest.h"

/* Keeps the table of named locks on Kubernetes. */

/* The named locks of a namespace are the annotations of one Lease, so that a Role can name it. */
#define KUBE_LOCKS_LEASE "gavel-locks"

/* Writers don't compare the number of items, so each may pass the limit by one step. Annotations
 * may have 256 KiB, which is room for 800 items with the longest names. */
constexpr int KUBE_LOCK_ITEMS_MAX = 200;
constexpr int KUBE_LOCK_CHANGES_MAX = 32;

/* kv_ops.transact and kv_ops.watch for the table. */
void kube_locks_transact(const struct leases *leases, struct kv_call *call);
struct rest_call *kube_locks_watch(const struct leases *leases, struct kv_watch *watch,
                                   const char *version);

#endif
