#ifndef GAVEL_MEMBERS_REGISTRY_OWN_RECORD_H
#define GAVEL_MEMBERS_REGISTRY_OWN_RECORD_H

#include "members/state.h"

/* Our own record in the store, and the leftovers that we delete. sync.c decides when. */

/* Adds our next record to the exchange, and returns it. It announces the next beat within
 * `interval_ns`. */
struct member_record own_record_write(struct roster *roster, const struct group *group, size_t cell,
                                      int64_t interval_ns);
/* The cell that has our record; CELL_NONE: none. */
size_t own_record_find_cell(const struct group *group);

/* For these two, `interval_ns` is how often members beat on a busy store. A text that is nobody's
 * record is a leftover once it has stood for three such intervals. */

/* A cell that we may claim; CELL_NONE: all are taken. */
size_t own_record_pick_cell(const struct group *group, int64_t interval_ns);
/* Lets the exchange delete gone members, such texts, and expired pauses and transfers. */
void own_record_delete_leftovers(struct roster *roster, const struct group *group,
                                 int64_t interval_ns);

#endif
