#ifndef GAVEL_MEMBERS_PLACEMENT_RANK_H
#define GAVEL_MEMBERS_PLACEMENT_RANK_H

#include "members/state.h"

/*
 * Which of two members should lead. race.c asks that when the lock is free, step_down.c while we
 * hold it, and spread_owners.c for --spread.
 *
 * A rank is a number, and the higher one wins. Members are compared by their condition first, then
 * by whether --spread assigns the election to them, and then by their priority.
 */

int64_t rank_of(const struct candidacy *candidacy, const struct member_record *record,
                uint64_t hash, enum condition condition);
/* A member's condition in this election. stuck_counts() says whether stuck or failing work, which
 * may be in another election, lowers it. */
enum condition rank_condition(const struct candidacy *candidacy,
                              const struct member_record *record);
[[nodiscard]] bool rank_is_above_us(const struct candidacy *candidacy, const struct member *member);

/* A member's state in one election, by its record. Returns false if it does not take part. */
[[nodiscard]] bool rank_reported_state(const struct candidacy *candidacy,
                                       const struct member_record *record,
                                       struct member_state *state);
/* The same, with a pause that it may not know of yet. */
[[nodiscard]] bool rank_state(const struct candidacy *candidacy, const struct member_record *record,
                              struct member_state *state);
/* Whether it takes part, and doesn't sit out. Also sets `state`, unless that is NULL. */
[[nodiscard]] bool rank_competes(const struct candidacy *candidacy,
                                 const struct member_record *record, struct member_state *state);
/* Whether the member competes, and ranks at least as high as we do. */
[[nodiscard]] bool rank_is_rival(const struct candidacy *candidacy, const struct member *member);

#endif
