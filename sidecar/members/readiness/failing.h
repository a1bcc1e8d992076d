#ifndef GAVEL_MEMBERS_READINESS_FAILING_H
#define GAVEL_MEMBERS_READINESS_FAILING_H

#include "members/state.h"

/* Whether our work or that of the holder fails, as their applications report it. */

/* Only a leader can fail, because a follower does no work that could prove the opposite. */
void failing_set(struct group *group, struct candidacy *candidacy, bool failing);
void failing_step(struct group *group, struct candidacy *candidacy);

#endif
