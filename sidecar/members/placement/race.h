#ifndef GAVEL_MEMBERS_PLACEMENT_RACE_H
#define GAVEL_MEMBERS_PLACEMENT_RACE_H

#include "members/state.h"

/* Who goes first when the lock is free. */

/* These give `graces`, `alone` and `needed` in the advice. */
unsigned char race_graces(const struct candidacy *candidacy);
[[nodiscard]] bool race_is_alone(const struct candidacy *candidacy);
[[nodiscard]] bool race_is_needed(const struct candidacy *candidacy);

#endif
