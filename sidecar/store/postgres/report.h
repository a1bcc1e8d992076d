#ifndef GAVEL_STORE_POSTGRES_REPORT_H
#define GAVEL_STORE_POSTGRES_REPORT_H

#include "store/postgres/state.h"

/* Ends requests, and reports their outcome to the caller. Each of these functions may call back
 * into the store. */

void pg_apply_decision(struct pg_store *store, size_t election, struct pg_decision decision);
/* Treats the request's message about its row as failed, whether it was sent or not. */
void pg_fail_row(struct pg_store *store, size_t i, const struct pg_reply *reply);
/* With `queued`, also the requests that still wait for the lease connection. */
void pg_fail_requests(struct pg_session *session, enum pg_failure failure, const char *text,
                      bool queued);
/* Sends LOST to every election that held its lock on this connection. */
void pg_report_lost(struct pg_session *session, const char *text);
/* For store_call.expire. */
void pg_expire_request(struct store_call *call);
void pg_expire_batch(struct store_call *call);

#endif
