#ifndef GAVEL_STORE_REDLOCK_LOCKS_LOCK_QUORUM_H
#define GAVEL_STORE_REDLOCK_LOCKS_LOCK_QUORUM_H

#include "store/redlock/locks/replication.h"

/* Quorum rules for named locks: decides from the nodes' replies what a round has achieved. */

/* The nodes by their replies to a round. */
struct lock_quorum {
    unsigned made_it;    /* have done what the round has asked */
    unsigned voting;     /* ... and have a vote */
    unsigned behind;     /* would be of more use in the next round */
    unsigned full;       /* have no room for our session */
    unsigned removed;    /* have removed it, in this round or before */
    unsigned distrusted; /* hide their identity, so their replies are ignored */
};

struct lock_quorum lock_quorum_count(const struct fanout_task *task,
                                     const struct replication *replication,
                                     enum replication_round round);
/* A node's result for a claim that the round has asked for. */
const struct lock_change *lock_quorum_result(const struct fanout_task *task, size_t node,
                                             const struct claim *claim);
struct claim_count lock_quorum_count_claim(const struct fanout_task *task, unsigned voting,
                                           const struct claim *claim);
/* Whether a majority has a counter of at least `token`. */
[[nodiscard]] bool lock_quorum_has_token(const struct fanout_task *task, unsigned made_it,
                                         uint64_t token);
/* The nodes that can't have lost a beat whose lease was still running when we sent. */
unsigned lock_quorum_witnesses(const struct fanout_task *task,
                               const struct replication *replication, unsigned surveyed,
                               int64_t lease_ms);

#endif
