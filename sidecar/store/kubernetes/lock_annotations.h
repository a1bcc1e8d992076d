#ifndef GAVEL_STORE_KUBERNETES_LOCK_ANNOTATIONS_H
#define GAVEL_STORE_KUBERNETES_LOCK_ANNOTATIONS_H

#include "store/kv/lock_plan.h"

/*
 * Named locks as annotations of a Lease, and as JSON patches. The key of an item is
 * KIND ".gavel/" NAME. The name of a lock would not fit, so a lock and a claim have a hash there,
 * and the value is NAME, a newline, and the text. No I/O.
 *
 * RFC 6902 has no test for a missing member, but on the API server a test for null is one. That is
 * safe on any server: an annotation is a string, so the test fails if there is one.
 */

/* The patch for a write. */
json_t *kube_locks_patch(const struct kv_txn *txn, const struct kv_view *view);
/* The changes for leases_write() that make a table. */
json_t *kube_locks_creation(const struct kv_txn *txn);

/* Returns false if it is not a Lease. Those of the locks in `asked` that have a foreign value
 * become damaged ones; it may be NULL. */
[[nodiscard]] bool kube_locks_parse(const json_t *lease, const struct kv_items *asked,
                                    struct kv_view *view);

#endif
