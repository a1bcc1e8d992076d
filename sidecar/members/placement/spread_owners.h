#ifndef GAVEL_MEMBERS_PLACEMENT_SPREAD_OWNERS_H
#define GAVEL_MEMBERS_PLACEMENT_SPREAD_OWNERS_H

#include "members/rule.h"

/* Which member should lead each election under --spread. */

struct spread_owners {
    uint64_t sharers; /* a digest of the members that --spread counts */
    uint64_t claims;  /* a digest of those that compete in only some elections */
};

/* Returns the owner of each election, in an array that the caller frees; an owner of 0 is nobody.
 * Returns NULL if neither the sharers nor the claims have changed. */
uint64_t *spread_owners_assign(struct spread_owners *last, const struct group *group);

#endif
