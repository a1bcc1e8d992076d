#ifndef GAVEL_STORE_ETCD_LOCK_KEYS_H
#define GAVEL_STORE_ETCD_LOCK_KEYS_H

#include "store/kv/lock_plan.h"

/* Named locks as keys and transactions. The key of an item is ROOT KIND "/" NAME. No I/O. */

constexpr int ETCD_LOCK_ROOT_MAX = 400;
/* Each lock takes up to three of the 128 operations in a branch of a transaction. The largest step
 * needs all 128, because the four conditions of the nested renewal count too. */
constexpr int ETCD_LOCK_CHANGES_MAX = 32;
constexpr int ETCD_LOCK_NAMES_MAX = 36;

json_t *etcd_locks_transaction(const char *root, const struct kv_txn *txn, const char *birth);
/* The create_request of a watch. */
json_t *etcd_locks_watch(const char *root);

/* Adds a key with its value to the view, unless it is none of ours. */
void etcd_locks_parse_pair(const char *root, const json_t *pair, struct kv_view *view);
/* The same for all that a transaction has read. Returns how many ranges that were. `more`: it has
 * left out locks. */
size_t etcd_locks_parse(const char *root, const json_t *reply, struct kv_view *view, bool *more);

#endif
