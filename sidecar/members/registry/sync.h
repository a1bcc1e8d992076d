#ifndef GAVEL_MEMBERS_REGISTRY_SYNC_H
#define GAVEL_MEMBERS_REGISTRY_SYNC_H

#include "members/state.h"

/* The pace of all exchanges with the store. Only sync.c writes `struct sync`. */

void sync_init(struct group *group);

/* How often we beat while the store is quick. It grows with the number of members. */
int64_t sync_interval_ns(const struct group *group);
/* Whether requests have been slow lately. Members then leave the store to the locks. */
[[nodiscard]] bool sync_store_is_busy(const struct group *group);
/* A request for a lock has taken this long. */
void sync_lock_took(struct group *group, int64_t took_ns);

/* Requests for a lock work again, so the records may too. */
void sync_lock_recovered(struct group *group);

/* Our record has changed. Unless it is `urgent`, a takeover may go first. */
void sync_soon(struct group *group, bool urgent);
/* How long sync_soon() may put off an urgent beat. */
int64_t sync_urgent_delay_ns(const struct group *group);
/* Asks for an exchange by this time. `all`: the next one reads every cell. Outside of a step, also
 * wake the group. */
void sync_read_by(struct group *group, int64_t at_ns, bool all);
/* Asks for an exchange in the next step, even if the store is busy. */
void sync_read_now(struct group *group);
/* An operator's command has begun. All cells are read, without backing off after a failure. */
void sync_read_for_command(struct group *group);
/* Another member has a new grant, and followers need its address. */
void sync_read_address_soon(struct group *group);
/* A lock has changed hands, or has begun to. */
void sync_note_handover(struct group *group);

/* How long an exchange may take. */
int64_t sync_timeout_ns(const struct group *group);
/* When the next exchange is due. */
int64_t sync_next_exchange_ns(const struct group *group);
/* Begins the exchange, with our beat if that is due, and sets the batch's use and timeout.
 * `unsaved`: the history has something to write. */
void sync_begin_exchange(struct group *group, bool unsaved, struct store_batch *batch);
/* Lets a beat also delete the records that nobody needs any more. Call it after other replaces. */
void sync_clean_up(struct group *group);
/* These end the exchange. */
void sync_exchange_succeeded(struct group *group);
void sync_exchange_failed(struct group *group, bool refused, const char *problem);

#endif
