#ifndef GAVEL_MEMBERS_READINESS_STUCK_H
#define GAVEL_MEMBERS_READINESS_STUCK_H

#include "members/state.h"

/*
 * Notices revoked work that doesn't end.
 *
 * A client's `run` starts no new work until the revoked work has ended. So while its `done` is
 * overdue, this replica can't work, even if it leads. It is then unready, with CAUSE_WORK_STUCK.
 *
 * This can't pass leadership round. Only a revoke makes a replica stuck, and the rule ends only
 * the grants of a replica that is stuck already. Nor does it change the shares of --spread.
 */

/* Whether revoked work has yet to end, even if it isn't overdue. Announced work doesn't count. */
[[nodiscard]] bool stuck_owes_done(const struct candidacy *candidacy);

/* Whether that work is overdue. If not yet, the group is stepped then. */
[[nodiscard]] bool stuck_is_overdue(const struct candidacy *candidacy);

/* Whether this record's stuck or failing work lowers its rank in this election. */
[[nodiscard]] bool stuck_counts(const struct candidacy *candidacy,
                                const struct member_record *record);

#endif
