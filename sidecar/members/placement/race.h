#ifndef GAVEL_MEMBERS_PLACEMENT_RACE_H
#define GAVEL_MEMBERS_PLACEMENT_RACE_H

#include "members/state.h"

/* Sets the advice on a free lock: `graces`, `alone`, `working` and `needed`. */
void race_advise(struct group *group, struct candidacy *candidacy);

#endif
