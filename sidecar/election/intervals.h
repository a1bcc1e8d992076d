#ifndef GAVEL_ELECTION_INTERVALS_H
#define GAVEL_ELECTION_INTERVALS_H

#include "election/election.h"

/*
 * When a candidate sends its next request, and how long it waits for the reply. Only availability
 * and the store's load depend on this. `event` is the one being handled. All results are moments of
 * BOOTTIME, except for that of intervals_resigned_pause_ns(), which is a length.
 */

/* After a YES: the next renewal. */
int64_t intervals_renewal_ns(const struct election *election, const struct election_event *event);
/* After a NO to an acquire: when the lock expires, or the next poll. */
int64_t intervals_poll_at_ns(const struct election *election, const struct election_event *event);
/* After an unsure reply, which election->failures already counts. */
int64_t intervals_retry_ns(const struct election *election, const struct election_event *event);
/* When to acquire if we may compete again. */
int64_t intervals_soon_ns(const struct election_event *event);
/* When to acquire a lock that was released. Candidates that can lead at once go first. */
int64_t intervals_after_release_ns(const struct election *election,
                                   const struct election_event *event, bool clean);
/* When to acquire again after our own grant has ended. */
int64_t intervals_after_grant_ns(const struct election_event *event);
/* How much longer to wait after a resignation. A busy store is left to the race for the lock. */
int64_t intervals_resigned_pause_ns(const struct election *election,
                                    const struct election_event *event);

/* Sets the timeout and the patience of a request that is sent now. */
void intervals_limit_request(const struct election *election, int64_t now_ns,
                             struct store_request *request);

#endif
