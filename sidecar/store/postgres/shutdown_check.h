#ifndef GAVEL_STORE_POSTGRES_SHUTDOWN_CHECK_H
#define GAVEL_STORE_POSTGRES_SHUTDOWN_CHECK_H

#include "store/postgres/state.h"

/*
 * CloudNativePG ends an isolated primary with a smart shutdown, and promotes a standby. Open
 * sessions can commit for minutes in such a shutdown, so the old leader would go on beside the new
 * one. Only a new login shows the shutdown. So after an asynchronous standby has left, we try one
 * now and then until the standby is back, and leave the server if it is shutting down.
 *
 * We do that only if the URL has one host. Otherwise we could move to a standby that was promoted
 * in a drill, while the sidecars that have not seen it leave stay here.
 */
void pg_shutdown_check_init(struct pg_session *session);
/* Call it whenever session->replicas has been read. `before` is the previous number of standbys. */
void pg_shutdown_check_count(struct pg_session *session, unsigned before);
/* Call it after each reply. It starts a login if one is due. */
void pg_shutdown_check_step(struct pg_session *session);

#endif
