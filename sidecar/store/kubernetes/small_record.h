#ifndef GAVEL_STORE_KUBERNETES_SMALL_RECORD_H
#define GAVEL_STORE_KUBERNETES_SMALL_RECORD_H

#include "store/kubernetes/lease.h"
#include "store/kv/rest.h"

/*
 * The small records of an election are the annotations of a second Lease, so that a Role can name
 * it. All batches that wait for one Lease form a round: one read serves them, and one write makes
 * all their changes.
 *
 * That write names the Lease's version. After a conflict it is a JSON patch, which tests only the
 * records that it changes. Advice that only changes existing records starts with such a patch, and
 * needs no read unless it is refused.
 */

#define KUBE_RECORDS_PREFIX "gavel-jobs."

struct kube_records;

struct kube_records *kube_records_create(struct store *store, const struct leases *leases);
void kube_records_start(struct kube_records *records, struct store_call *call);
/* Free it once the store's handles are closed. */
void kube_records_close(struct kube_records *records);
void kube_records_free(struct kube_records *records);

/* A request with the deadline and the patience of a batch. */
struct rest_request kube_batch_request(const struct store_call *call,
                                       void (*done)(void *context, const struct rest_reply *reply),
                                       void *context);
/* The reply to a batch. `failure` is NULL if all records have their results. */
struct store_event kube_batch_reply(const struct store_call *call,
                                    const struct rest_reply *failure);

#endif
