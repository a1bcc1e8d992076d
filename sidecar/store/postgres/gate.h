#ifndef GAVEL_STORE_POSTGRES_GATE_H
#define GAVEL_STORE_POSTGRES_GATE_H

#include "base/timer.h"
#include "store/postgres/route.h"
#include "store/postgres/sql.h"

/*
 * Opens and checks a lock connection. Each round trip has its own timeout. For each address, the
 * gate
 *
 * - connects, and reads what the server is and how the table looks,
 * - opens a second connection to find out whether a pooler shares sessions, before anything is
 *   locked or set,
 * - if something hides the pids of the backends, connects again with a random setting in the
 * startup message. A proxy that gives each client a session of its own passes it on, as Neon's
 * does. Poolers start their sessions themselves,
 * - changes the session's settings and reads them back,
 * - proves that a lock excludes the second connection.
 *
 * Errors say how to fix them.
 */
enum pg_gate_step {
    PG_GATE_IDLE,
    PG_GATE_START,          /* a timer defers the start, so that no callback comes from within
                               pg_gate_start() */
    PG_GATE_RESOLVE,        /* the host name is being resolved */
    PG_GATE_CONNECT,        /* the lock connection is being opened */
    PG_GATE_FACTS,          /* it reads the facts about server, session and table */
    PG_GATE_FEATURES,       /* something was refused: each optional feature is tried alone */
    PG_GATE_CONNECT_SECOND, /* the second connection is being opened */
    PG_GATE_SECOND_BEGIN,   /* it begins a transaction and reads its facts */
    PG_GATE_RECHECK,        /* the lock connection reads its facts again during that transaction */
    PG_GATE_CREATE,         /* the second connection creates the table */
    PG_GATE_SETUP,          /* the lock connection changes its settings and locks a random key */
    PG_GATE_SECOND_TRY,     /* the second connection must not get that lock */
    PG_GATE_FINISH, /* the lock connection unlocks the random key, and listens for releases */
};

struct pg_gate {
    const struct pg_params *params;
    struct pg_route *route;
    struct pg_link *link; /* owned by the caller; the gate handles its events until it is done */
    uv_loop_t *loop;
    struct open_handles *handles;
    void (*opened)(void *context, const struct pg_peer *peer);
    void (*failed)(void *context, enum pg_failure failure, const char *text);
    void *context;

    enum pg_gate_step step;
    struct timer timer;
    struct pg_link second;
    struct pg_peer peer;
    int rechecks;
    enum pg_feature next_feature;  /* 0: the server has refused nothing yet */
    char refused[2 * PG_TEXT_MAX]; /* the refused features, with the server's messages */
    bool marked;                   /* both connections have a mark, see pg_link.mark */
    bool proxied;       /* the backends are not those that the startup messages reached */
    bool table_missing; /* and must be created */
    struct pg_creation creation;
    unsigned creations; /* attempts at this address */
    struct log_limit exposed_limit;
    uint64_t random_key; /* the key of the test lock */
    char role[64];
    bool skipped;   /* an address was left early in this round */
    bool patient;   /* the last round did that and failed, so this one waits for each address */
    bool timed_out; /* the last address did not answer in time */
    enum pg_failure failure; /* the worst failure so far, with its message */
    char text[PG_TEXT_MAX];
};

/* Set the members above `step` first. */
void pg_gate_init(struct pg_gate *gate);
/* Calls `opened` or `failed` exactly once, unless cancelled. */
void pg_gate_start(struct pg_gate *gate);
/* What it is waiting for a reply to, for messages. */
const char *pg_gate_awaited(const struct pg_gate *gate);
void pg_gate_cancel(struct pg_gate *gate);
void pg_gate_close(struct pg_gate *gate);

#endif
