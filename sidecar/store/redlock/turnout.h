#ifndef GAVEL_STORE_REDLOCK_TURNOUT_H
#define GAVEL_STORE_REDLOCK_TURNOUT_H

#include "store/redlock/voters.h"

/* The nodes by their replies to a round. */
struct turnout {
    unsigned made_it;    /* have done what the round has asked */
    unsigned voting;     /* ... and have a vote */
    unsigned behind;     /* would be of more use in the next round */
    unsigned full;       /* have no room for our session */
    unsigned removed;    /* have removed it, in this round or before */
    unsigned distrusted; /* hide their identity, so their replies are ignored */
};

struct turnout turnout_count(const struct fan_task *task, const struct voters *voters,
                             enum voters_round round);
/* A node's result for a claim that the round has asked for. */
const struct lock_change *turnout_result(const struct fan_task *task, size_t node,
                                         const struct claim *claim);
struct claim_count turnout_count_claim(const struct fan_task *task, unsigned voting,
                                       const struct claim *claim);
/* Whether a majority has a counter of at least `token`. */
[[nodiscard]] bool turnout_has_token(const struct fan_task *task, unsigned made_it, uint64_t token);
/* The nodes that can't have lost a beat whose lease was still running when we sent. */
unsigned turnout_witnesses(const struct fan_task *task, const struct voters *voters,
                           unsigned surveyed, int64_t lease_ms);

#endif
