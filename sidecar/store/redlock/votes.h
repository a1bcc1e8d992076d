#ifndef GAVEL_STORE_REDLOCK_VOTES_H
#define GAVEL_STORE_REDLOCK_VOTES_H

#include "store/redlock/voters.h"

/*
 * A step of named locks on Redlock. Each node has a table of its own, and the session sees them as
 * one. "Named locks" in this folder's README.md explains why this is safe.
 *
 * - A slot is won if a majority of open nodes grants it in one round. We must know before we send
 *   that a node is open. The next round tells all nodes the outcome.
 * - The lease is extended if a majority has made a round. Closed nodes count for that.
 * - The token is the highest counter in the replies, and is on a majority before the step ends.
 * - A session is removed only after a majority has shown that it has no later beat.
 * - A vote is split if some nodes have granted a slot that was not won. A call that won't wait then
 *   joins the waiters for a few rounds, so that the oldest of several such calls wins.
 * - A round waits for a slow node only if its reply might decide something.
 * - A waiter that can't win lets others pass on the nodes that keep granting it a slot.
 */
void votes_start(struct voters *voters, struct lock_step *step, const struct fan_caller *caller);

#endif
