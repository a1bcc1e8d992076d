#ifndef GAVEL_MEMBERS_PLACEMENT_SPREAD_OWNERS_H
#define GAVEL_MEMBERS_PLACEMENT_SPREAD_OWNERS_H

#include "members/state.h"

/* --spread: assigns the elections again if the members that share them have changed. */
void spread_owners_assign(struct group *group);

#endif
