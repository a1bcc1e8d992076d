#ifndef GAVEL_STORE_REDLOCK_ELECTION_ROUND_REPLY_H
#define GAVEL_STORE_REDLOCK_ELECTION_ROUND_REPLY_H

#include "store/redlock/election/round.h"

/* Builds the reply for the candidate from those of the nodes. For round.c only. */

/* After this fraction of the patience, a majority no longer waits for slow nodes. */
constexpr int SOFT_DEADLINE_SHARE = 3;

static inline int64_t round_patience_ns(const struct round *round) {
    return round->request.patience_ns != 0 ? round->request.patience_ns : round->request.timeout_ns;
}

/* Whether round trips use up a noticeable part of a lease. */
[[nodiscard]] static inline bool round_is_slow(const struct round *round) {
    return round->round_trip_ns > round_patience_ns(round) / SOFT_DEADLINE_SHARE;
}

/* Starts `reply` anew. round.c calls this and round_set_sent() for a YES. */
void round_reply_begin(struct round *round, enum outcome outcome, enum election_reason reason);
/* Sets reply.sent to the earliest send time of the definite replies. */
void round_set_sent(struct round *round);
/* The number of nodes held by the holder of node `index`. */
size_t round_held_by_same(const struct round *round, size_t index);
/* Whether a majority of nodes has replied that the key is free. */
[[nodiscard]] bool round_is_free(const struct round *round);
/* Whether a majority of nodes has replied with the same holder. */
[[nodiscard]] bool round_is_held(const struct round *round);
/* The token on record at a majority of nodes, as every published one is. Other tokens mostly come
 * from failed attempts. Learning those would make the records of the remaining nodes look old. */
uint64_t round_common_token(const struct round *round);
/* These two set all of `reply`. */
void round_reply_no(struct round *round, enum election_reason reason);
void round_reply_unsure(struct round *round);

#endif
