#ifndef GAVEL_STORE_POSTGRES_LOCKS_RECORDS_NAMED_LOCKS_H
#define GAVEL_STORE_POSTGRES_LOCKS_RECORDS_NAMED_LOCKS_H

#include "base/log.h"
#include "store/call.h"
#include "store/postgres/connection/connection.h"
#include "store/postgres/locks_records/sql_named_locks.h"

/*
 * Steps and listings of named locks, in the table gavel_lock. A step is one message. The table is
 * checked on a new connection and after an error, and is created for the first step. The connection
 * opens for a request, and closes when the sidecar has no session or no more requests come.
 *
 * The connection holds no lock, so any primary will do, even behind a pooler. If a reply is
 * overdue, connection.c opens a new one beside it, once for each step. If that is ready before the
 * reply arrives, it replaces the old one and the step is sent again. A failure to connect ends the
 * waiting requests, and it is up to their callers to back off. After a timeout, though, they wait
 * until their own deadline.
 *
 * Every write locks the header, so a step that will probably change nothing begins with a look: it
 * reads its items, and runs lock_table.c on them. It is written only if that changes a lock.
 */
enum pg_named_purpose {
    PG_NAMED_CHECK,
    PG_NAMED_CREATE,
    PG_NAMED_PREPARE,
    PG_NAMED_LOOK,
    PG_NAMED_WORK,
    PG_NAMED_EPOCH,
    PG_NAMED_LISTING,
};

struct pg_named_request {
    struct store_call *call;
    struct lock_step *step; /* NULL: there is no request */
    bool needs_epoch;       /* its epoch is unknown or over */
    bool looked;            /* it has to write, so it needs no further look */
    unsigned creations;     /* attempts to create the table */
    bool refused;           /* the server has refused it once, so the table is checked again */
    bool overdue;           /* a new connection was opened for it, which happens only once */
    struct instant sent;    /* of its first write or listing; 0: none yet */
};

struct pg_named_locks {
    const struct pg_params *params;
    struct open_handles *handles;
    struct pg_connection connection;
    struct pg_named_peer peer;
    bool asks_server; /* the check of the new session asks for the server's identity */
    bool connected_before;
    struct pg_named_request requests[3]; /* step, listing and trial, served in this order */
    struct lock_step trial;              /* stands in for the batch of a trial */
    struct pg_named_request *running;    /* of the message in flight; NULL: none */
    enum pg_named_purpose message;
    enum { PG_NAMED_UNCHECKED, PG_NAMED_MISSING, PG_NAMED_GOOD } table;
    struct pg_creation creation;
    char prefix[32]; /* of the statements that are being prepared */
    int64_t round_trip_ns;
    int64_t idle_until_ns;
    struct timer timer;
    struct log_limit exposed_limit;
};

void pg_named_locks_init(struct pg_named_locks *named, const struct pg_params *params,
                         struct open_handles *handles);
/* Starts a step, a listing, or a batch with TRIAL_LOCKS. */
void pg_named_locks_start(struct pg_named_locks *named, struct store_call *call);
/* Uses the setup's URL and login from now on. */
void pg_named_locks_reload(struct pg_named_locks *named);
/* Reconnects, beginning with this host of the URL. A message in flight is sent again. */
void pg_named_locks_move(struct pg_named_locks *named, size_t host);
void pg_named_locks_close(struct pg_named_locks *named);

#endif
