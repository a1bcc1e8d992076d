#ifndef GAVEL_MEMBERS_STATUS_SPLIT_BRAIN_H
#define GAVEL_MEMBERS_STATUS_SPLIT_BRAIN_H

#include "members/state.h"

/*
 * Finds two leaders in the election that has the records, as when replicas use different keys for
 * its lock. Only a leader can be sure of that, so followers go by what a leader's record reports.
 * Nobody steps down for it, because records are only advice.
 */

/* The identity of a member that leads beside the holder that we know, or NULL. It is valid until
 * the next exchange ends. Call it only for the election that has the records. */
const char *split_brain_find(const struct candidacy *candidacy);

#endif
