#ifndef GAVEL_STORE_KV_RECORDS_H
#define GAVEL_STORE_KV_RECORDS_H

#include "store/kv/kv.h"

/*
 * Small records as keys. In a batch each record is compared by itself, but a transaction makes all
 * its changes or none. So if one record is not as expected, the reply gives that one its result,
 * and the next transaction makes the remaining changes.
 */
void kv_records_start(struct kv *kv, struct store_call *call);
/* Frees what was in flight when the store was closed. */
void kv_records_finish(struct kv *kv);

/* The reply to a batch, also for kv_ops.start_batch. `failure` has the reason and the text. If it
 * is NULL, all records have their results. */
struct store_event kv_records_reply(const struct store_call *call,
                                    const struct store_event *failure);

#endif
