#ifndef GAVEL_MEMBERS_STUCK_H
#define GAVEL_MEMBERS_STUCK_H

#include "members/state.h"

/*
 * A client's `run` starts no new work until the revoked work has ended. So while its `done` is
 * overdue, this replica can't work, even if it leads. It is then unready, with CAUSE_WORK_STUCK.
 *
 * This can't pass leadership round. Only a revoke makes a replica stuck, and the rule ends only
 * the grants of a replica that is stuck already.
 */

/* Updates `stuck` in the candidacy, and wakes the group if that changes. */
void stuck_step(struct group *group, struct candidacy *candidacy);

/* The earliest time at which a leader steps down for CAUSE_WORK_STUCK; NEVER_NS: it doesn't. */
int64_t stuck_step_down_ns(const struct group *group, const struct candidacy *candidacy);

#endif
