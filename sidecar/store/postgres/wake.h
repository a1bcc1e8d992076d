#ifndef GAVEL_STORE_POSTGRES_WAKE_H
#define GAVEL_STORE_POSTGRES_WAKE_H

#include "store/postgres/state.h"

/* Wakes a follower when the leader notifies it of a release. */

/* For pg_lease_events.notified, with a struct pg_session as its context. */
void pg_on_notified(void *context, const char *payload);
/* For pg_store.wake_timer. */
void pg_report_releases(struct timer *timer);

#endif
