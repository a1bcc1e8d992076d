#ifndef GAVEL_ELECTION_UNRELIABLE_H
#define GAVEL_ELECTION_UNRELIABLE_H

#include <stdint.h>

/* Decides when a leader that keeps losing its grants leaves the lock to the others. */

/* A candidate is allowed this many losses in a short time, since one failover may reset a
 * connection twice. */
constexpr int LOSSES_ALLOWED = 2;

struct election;
struct election_event;

/* Anybody may read this, but only unreliable.c changes it; tests/lint/owners.py checks that. */
struct unreliable {
    bool unreliable;                 /* we keep losing our grants, so others go first */
    int64_t renewal_took_ns;         /* the last one that counts, see unreliable_time_renewal() */
    int64_t lost_ns[LOSSES_ALLOWED]; /* when we lost the last ones, oldest first; 0: never */
};

/* Whether we leave the lock to the others, because we keep losing it. */
[[nodiscard]] bool unreliable_must_hand_over(const struct election *election);

/* Our grant has expired, or was lost with its connection. */
void unreliable_count_loss(struct election *election, int64_t now_ns);

/* Call it for each YES that confirms the grant, before that extends the lease. */
void unreliable_time_renewal(struct election *election, const struct election_event *event);

/* The store has confirmed our grant, or another replica has taken over. */
void unreliable_forgive(struct election *election);

#endif
