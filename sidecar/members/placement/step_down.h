#ifndef GAVEL_MEMBERS_PLACEMENT_STEP_DOWN_H
#define GAVEL_MEMBERS_PLACEMENT_STEP_DOWN_H

#include "members/state.h"

/* When a leader steps down, and for whom. */

/* Sets `paused` and the step down in the advice, and candidacy->ends_soon. Call step_down_settle()
 * first. */
void step_down_advise(struct group *group, struct candidacy *candidacy);
/* Forgets our unready steps down once they no longer count. Also call it when we stop leading,
 * while candidacy->we_lead is still set. */
void step_down_settle(struct group *group, struct candidacy *candidacy);
/* Call it while our record still has the old cause. */
void step_down_before_new_cause(struct group *group);
/* Call it when candidacy->holder is that of a new grant. `acquired`: we have just got the lock. */
void step_down_new_holder(struct group *group, struct candidacy *candidacy, bool acquired);
/* gavelctl resign --leaving: we release each lock that we hold now. */
void step_down_everywhere(struct group *group);
/* Whether the leader still waits for this member to see the request for a transfer. */
[[nodiscard]] bool step_down_awaits(const struct group *group, const struct candidacy *candidacy,
                                    const struct member *member,
                                    const struct transfer_record *transfer);

#endif
