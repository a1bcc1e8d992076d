#ifndef GAVEL_STORE_KV_ELECTIONS_H
#define GAVEL_STORE_KV_ELECTIONS_H

#include "store/kv/cas_lease.h"
#include "store/kv/kv.h"

/*
 * Runs the rules of cas_lease.h for each election. Their reads and writes become transactions on
 * one key, whose value has the format of cas_text.h. A follower also watches that key, and is woken
 * when the lock is free.
 */
struct kv_elections *kv_elections_create(struct kv *kv);
void kv_elections_start(struct kv_elections *elections, struct store_call *call);
/* The server is another one, so each record must be watched for its ttl again. */
void kv_elections_forget(struct kv_elections *elections);
/* Free it once the store's handles are closed. */
void kv_elections_close(struct kv_elections *elections);
void kv_elections_free(struct kv_elections *elections);

/* A store that has a format of its own for the record writes call->lease->writing instead of the
 * transaction's text. It calls these two instead of kv_answered() and kv_watch_saw(). */
void kv_lease_answered(struct kv_call *call, const struct cas_record *record, bool rerouted);
void kv_lease_watched(struct kv_watch *watch, const struct cas_record *record);

#endif
