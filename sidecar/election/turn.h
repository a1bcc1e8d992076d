#ifndef GAVEL_ELECTION_TURN_H
#define GAVEL_ELECTION_TURN_H

#include "election/election.h"

/*
 * Who goes first when the lock is free: a leader that has only lost its connection, and then the
 * members by their rank. A replica that keeps losing its grants goes last, unless the members need
 * it to stay. No promise depends on this order.
 */

static inline bool turn_uses_notes(const struct election *election) {
    return election->config->notes && !election->config->efficiency;
}

/* Whether we leave the lock to the others, because we keep losing it. */
static inline bool turn_hands_over(const struct election *election) {
    return election->unreliable && !election->advice.needed;
}

/* When we may take the lock. NEVER_NS: not before we have seen it free. */
int64_t turn_ns(const struct election *election, int64_t now_ns);

/* When the graces begin, if the reply that arrives now shows the lock free. */
int64_t turn_free_since_ns(const struct election *election, int64_t now_ns);

/* Our grant has expired, or was lost with its connection. */
void turn_count_loss(struct election *election, int64_t now_ns);

/* Learns from a NO to an acquire. */
void turn_look(struct election *election, const struct election_event *event);

#endif
