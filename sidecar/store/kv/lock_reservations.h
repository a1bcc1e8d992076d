#ifndef GAVEL_STORE_KV_LOCK_RESERVATIONS_H
#define GAVEL_STORE_KV_LOCK_RESERVATIONS_H

#include "store/kv/lock_run.h"

/* Reservations of named locks: a writer that keeps losing asks the others to wait. A reservation is
 * stored as a "claim" item, see items.h. These functions send nothing. For locks.c. */

/* Until when other writers go before the planned write; 0: they don't. Our wait for a claim begins
 * when this first sees it. */
int64_t kv_reservations_wait_until_ns(struct kv_run *run, int64_t now_ns);
/* Whether the view has a claim of this step. */
[[nodiscard]] bool kv_reservations_has_own(const struct kv_run *run);
/* Makes the planned write delete the claims that it ends, and perhaps leave ours if it fails. */
void kv_reservations_add(struct kv_run *run, int64_t now_ns);
/* The step needs no write after all, so the others would wait in vain. Turns run->txn into a write
 * that deletes our claims. */
void kv_reservations_withdraw(struct kv_run *run);

#endif
