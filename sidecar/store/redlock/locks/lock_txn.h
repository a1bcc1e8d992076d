#ifndef GAVEL_STORE_REDLOCK_LOCKS_LOCK_TXN_H
#define GAVEL_STORE_REDLOCK_LOCKS_LOCK_TXN_H

#include "store/redlock/locks/replication.h"

/* Runs a step of named locks as a transaction on Redlock's nodes. Each node has a table of its own,
 * and the session sees them as one. lock_quorum.c explains why this is safe. */
void lock_txn_start(struct replication *replication, struct lock_step *step,
                    const struct fanout_caller *caller);

#endif
