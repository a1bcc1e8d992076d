#ifndef GAVEL_MEMBERS_STATUS_SUMMARY_H
#define GAVEL_MEMBERS_STATUS_SUMMARY_H

#include "members/rule.h"

/* What the board shows about one election's members. */

struct summary {
    struct board_summary shown;
    uint64_t reported_token; /* the last one under which a holder has said that it leads */
};

/* Rebuilds `shown`. `other` is the identity of a second leader, or NULL. */
void summary_update(struct summary *summary, const struct candidacy *candidacy, const char *other);
/* Whether it has lost an election without releasing the lease, and has not beaten since. */
[[nodiscard]] bool summary_has_dropped_out(const struct group *group, const struct member *member);
/* Whether an application that used to poll has stopped, none keeps asking, and the holder is idle.
 * Idle means that it is unready, or that its application doesn't ask steadily. */
[[nodiscard]] bool summary_apps_have_stopped(const struct candidacy *candidacy);

#endif
