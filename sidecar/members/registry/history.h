#ifndef GAVEL_MEMBERS_REGISTRY_HISTORY_H
#define GAVEL_MEMBERS_REGISTRY_HISTORY_H

#include "members/rule.h"

/* Writes our own changes of leader to the history. */

struct history {
    struct own_entry *own; /* the changes that the store does not have yet, oldest first */
    size_t count;
    int64_t write_ns;            /* when those changes are written */
    bool planned;                /* the write at `write_ns` has not begun */
    int64_t explain_ns;          /* when the records will show why the last predecessor has left */
    struct history_notes *notes; /* one for each election */
};

void history_init(struct history *history, size_t election_count);

/* Another sidecar holds the lock. Remembers which process that is. */
void history_see_holder(struct history *history, const struct candidacy *candidacy);
/* We have taken the lock. An empty `previous_holder` means that it is not known. */
void history_granted(struct history *history, const struct candidacy *candidacy,
                     const char *previous_holder, enum lease_end previous_lease);
/* Our grant has begun to lead. Call it before the candidacy has that grant's `led_token`. */
void history_leads(struct history *history, const struct candidacy *candidacy);
/* Call it in each step of a step down, before candidacy->we_lead is cleared. */
void history_steps_down(struct history *history, const struct candidacy *candidacy,
                        enum election_reason reason);
/* We have lost our grants too often, and leave the lock to the others. */
void history_note_unreliable(struct history *history, const struct candidacy *candidacy);
/* Another sidecar has a new grant. Call it before the candidacy has that grant's token. */
void history_see_successor(struct history *history, const struct candidacy *candidacy);
/* The application has ended under our last grant. This replaces the reason for stepping down. */
void history_app_ended(struct history *history, const struct candidacy *candidacy,
                       enum app_end end);

/* Asks for the exchanges that it needs. */
void history_step(const struct group *group);
/* Adds its writes to the exchange. */
void history_write(struct history *history, struct roster *roster, const struct group *group);
/* Call it after a successful exchange. */
void history_exchanged(struct history *history, const struct group *group);

/* Whether the store lacks something that we know. */
[[nodiscard]] bool history_is_unsaved(const struct group *group);

void history_finish(struct history *history);

#endif
