#ifndef GAVEL_ELECTION_LATE_RENEWAL_H
#define GAVEL_ELECTION_LATE_RENEWAL_H

#include "election/election.h"

/* What a leader does after a missed deadline. late_renewal.c explains the rules. */

/* Whether a successor can lead when an unreleased lock expires, but would have to wait after a
 * release without the clean mark. */
[[nodiscard]] bool late_renewal_prefers_expiry(const struct election *election);

/* The reply that arrives now shows the lock under a nonce that we have given up. Whether our link
 * is so slow that a release would come too late to help anybody. */
[[nodiscard]] bool late_renewal_lets_expire(const struct election *election, int64_t now_ns);

/* How much of grant_overtime_ns() we want to use. */
int64_t late_renewal_overtime_ns(const struct election *election);

/* Whether we would rather let the key expire than use the overtime. Ask before the doubt begins. */
[[nodiscard]] bool late_renewal_skips_overtime(const struct election *election);

#endif
