#ifndef GAVEL_MEMBERS_REGISTRY_HISTORY_H
#define GAVEL_MEMBERS_REGISTRY_HISTORY_H

#include "members/registry/history_read.h"

/* Writes our own changes of leader to the history. */

/* Another sidecar holds the lock. Remembers which process that is. */
void history_see_holder(const struct group *group, struct candidacy *candidacy);
/* We have taken the lock. An empty holder is not known. */
void history_granted(struct group *group, struct candidacy *candidacy, const char *previous_holder,
                     enum lease_end previous_lease);
/* That grant has begun to lead. */
void history_leads(struct group *group, struct candidacy *candidacy);
/* Call it in each step of a step down, before candidacy->we_lead is cleared. */
void history_steps_down(struct group *group, struct candidacy *candidacy,
                        enum election_reason reason);
/* We have lost our grants too often, and leave the lock to the others. */
void history_note_unreliable(struct group *group, struct candidacy *candidacy);
/* Another sidecar has a new grant. Call it before the candidacy has that grant's token. */
void history_see_successor(struct group *group, struct candidacy *candidacy);
/* The application has ended under our last grant. This replaces the reason for stepping down. */
void history_app_ended(struct group *group, const struct candidacy *candidacy, enum app_end end);

/* Asks for the exchanges that it needs. */
void history_step(struct group *group);
/* Adds its writes to the exchange. */
void history_write(struct group *group);
/* Call it after a successful exchange. */
void history_exchanged(struct group *group);

/* Whether the store lacks something that we know. */
[[nodiscard]] bool history_is_unsaved(const struct group *group);

void history_finish(struct history *history);

#endif
