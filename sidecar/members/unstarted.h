#ifndef GAVEL_MEMBERS_UNSTARTED_H
#define GAVEL_MEMBERS_UNSTARTED_H

#include "members/state.h"

/*
 * A replica whose application has never asked leaves a free lock to a member whose application
 * does. Unlike the ranks, this also counts the last holder, and a member that is away for a while.
 * Such a member has been asked and we have not, so it never waits for us in turn.
 */

/* For election_advice.defer_ns. */
int64_t unstarted_defer_ns(struct group *group, struct candidacy *candidacy);
/* Whether we may still wait for the member in this cell. Its record must stay, even if it is gone.
 */
bool unstarted_may_await(const struct group *group, const struct cell *cell);
/* Whether we lead because no such member has taken the lock in all the time that we left it. */
bool unstarted_waited_in_vain(const struct group *group, const struct candidacy *candidacy);

#endif
