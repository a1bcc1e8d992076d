#ifndef GAVEL_MEMBERS_PLACEMENT_WAIT_FOR_WORK_H
#define GAVEL_MEMBERS_PLACEMENT_WAIT_FOR_WORK_H

#include "members/rule.h"

/* For how long a replica that can't work leaves a free lock to one that can. */

struct wait_for_work {
    int64_t deferred_ns; /* since when we leave the lock to a working member; 0: we don't */
    bool waited_in_vain; /* we took our grant only after a long wait for a working member */
};

/* Returns election_advice.defer_ns.  */
int64_t wait_for_work_advise(struct wait_for_work *wait, const struct candidacy *candidacy);

#endif
