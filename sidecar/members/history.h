#ifndef GAVEL_MEMBERS_HISTORY_H
#define GAVEL_MEMBERS_HISTORY_H

#include "members/state.h"

/* The last changes of leader. Each new leader adds its own, a little after it has begun to lead. So
 * one that is killed at once leaves none. */

/* We have taken the lock. Empty texts: not known. */
void history_granted(struct group *group, const struct seat *seat, const char *previous_holder,
                     const char *previous_lease);
/* That grant has begun to lead. */
void history_leads(struct group *group, const struct seat *seat);

/* Asks for the exchanges that it needs. */
void history_step(struct group *group);
/* Adds its writes to the exchange. */
void history_write(struct group *group);
/* Call it after a successful exchange. */
void history_exchanged(struct group *group);

/* Lists the changes that the store has, newest first. Returns their number. */
size_t history_list(const struct group *group, const struct leader_record *list[HISTORY_MAX]);

void history_finish(struct history *history);

#endif
