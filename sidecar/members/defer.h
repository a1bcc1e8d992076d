#ifndef GAVEL_MEMBERS_DEFER_H
#define GAVEL_MEMBERS_DEFER_H

#include "members/state.h"

/*
 * A replica that would lead and do nothing leaves a free lock to a member whose application runs.
 * Either its own application has never asked, or its revoked work has not ended. Unlike the ranks,
 * this also counts the last holder, and a member that is away for a while.
 *
 * We wait only for a member that is ready and has been asked. So two replicas wait for each other
 * only until their records show that their work is stuck. The election limits the wait in any case.
 */

/* Returns election_advice.defer_ns. It also sets candidacy->waited_in_vain. */
int64_t defer_advise(struct group *group, struct candidacy *candidacy);

#endif
