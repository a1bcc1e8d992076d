#ifndef GAVEL_MEMBERS_RANK_H
#define GAVEL_MEMBERS_RANK_H

#include "members/state.h"

/* The rule: who takes a free lock first, and when a leader steps down for whom. */

/* A member's state in one election, by its record. Returns false if it does not take part. */
bool rank_reported_state(const struct group *group, const struct candidacy *candidacy,
                         const struct member_record *record, struct member_state *state);
/* The same, with a pause that it may not know of yet. */
bool rank_state(const struct group *group, const struct candidacy *candidacy,
                const struct member_record *record, struct member_state *state);
/* Whether the member competes, and ranks at least as high as we do. */
bool rank_is_rival(const struct group *group, const struct candidacy *candidacy,
                   const struct member *member);

/* Whether the leader still waits for this member to see the request. */
bool rank_awaits(const struct group *group, const struct candidacy *candidacy,
                 const struct member *member, const struct transfer_record *transfer);

/* Assigns the elections again if the members that share them have changed. */
void rank_spread(struct group *group);
/* Call it when candidacy->holder is that of a new grant. */
void rank_new_holder(struct group *group, struct candidacy *candidacy);
/* Call it before our cause changes, and before our grant stops leading. */
void rank_settle(struct group *group, struct candidacy *candidacy);
/* Sets the graces, the step down and candidacy->ends_soon. */
void rank_advise(struct group *group, struct candidacy *candidacy, struct election_advice *advice);

#endif
