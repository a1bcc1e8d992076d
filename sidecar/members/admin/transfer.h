#ifndef GAVEL_MEMBERS_ADMIN_TRANSFER_H
#define GAVEL_MEMBERS_ADMIN_TRANSFER_H

#include "members/admin/command.h"

/* Carries out gavelctl transfer. The request is one record, so there is one transfer at a time.
 * step_down.c decides when the leader steps down for it. */

/* Returns the id of the last request that we have seen, for our record. A follower beats soon. */
uint64_t transfer_acknowledge(const struct group *group);
/* Whether the request asks for what is already so. We may have won the lock before we read it. */
[[nodiscard]] bool transfer_is_fulfilled(const struct group *group);
/* With these two, the target reports that it leads. */
void transfer_plan_report(const struct group *group);
void transfer_write(struct roster *roster, const struct group *group);

/* The request in the store if it is still in progress, else NULL. */
const struct cell *transfer_in_progress(const struct group *group);

#endif
