#ifndef GAVEL_MEMBERS_PLACEMENT_WAIT_FOR_WORK_H
#define GAVEL_MEMBERS_PLACEMENT_WAIT_FOR_WORK_H

#include "members/state.h"

/* For how long a replica that can't work leaves a free lock to one that can. */

/* Returns election_advice.defer_ns. It also sets candidacy->waited_in_vain. */
int64_t wait_for_work_advise(struct group *group, struct candidacy *candidacy);

#endif
