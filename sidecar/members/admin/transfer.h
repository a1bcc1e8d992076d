#ifndef GAVEL_MEMBERS_ADMIN_TRANSFER_H
#define GAVEL_MEMBERS_ADMIN_TRANSFER_H

#include "members/admin/command.h"

/* gavelctl transfer. The request is one record, so there is one transfer at a time. step_down.c
 * decides when the leader steps down for it. */
extern const struct command_rules transfer_rules;

/* Every member's part: shows in its record that it has seen a request, and as the target, reports
 * that it leads. */
void transfer_step(struct group *group);
void transfer_write(struct group *group);

/* The request in the store if it is still in progress, else NULL. */
const struct cell *transfer_in_progress(const struct group *group);

#endif
