#ifndef GAVEL_MEMBERS_UNSTARTED_H
#define GAVEL_MEMBERS_UNSTARTED_H

#include "members/state.h"

/*
 * A replica whose application has never asked leaves a free lock to a member whose application
 * does. Unlike the ranks, this also counts the last holder, and a member that is away for a while.
 * Such a member has been asked and we have not, so it never waits for us in turn.
 */

/* For election_advice.defer_ns. It also sets candidacy->waited_in_vain. */
int64_t unstarted_defer_ns(struct group *group, struct candidacy *candidacy);

#endif
