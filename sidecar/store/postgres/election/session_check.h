#ifndef GAVEL_STORE_POSTGRES_ELECTION_SESSION_CHECK_H
#define GAVEL_STORE_POSTGRES_ELECTION_SESSION_CHECK_H

#include "base/log.h"
#include "store/postgres/connection/connection.h"

/*
 * Checks that a new session can hold the elections' advisory locks. Such a lock belongs to its
 * session, so it protects nothing if a pooler shares that session among clients. The check
 *
 * - reads what the server is, and how the table looks,
 * - opens a helper connection to find out whether a pooler shares sessions, before anything is
 *   locked or set,
 * - if something hides the pids of the backends, connects again with a mark: a random setting in
 *   the startup message. A proxy that gives each client a session of its own passes it on, as
 *   Neon's does. Poolers start their sessions themselves, so the mark is lost,
 * - changes the session's settings and reads them back,
 * - proves that a lock excludes the helper.
 *
 * Its errors say how to fix them.
 */
enum pg_check_step {
    PG_CHECK_IDLE,           /* no session has logged in yet */
    PG_CHECK_CONNECT_MARKED, /* the session is being opened again, with a mark */
    PG_CHECK_FACTS,          /* it reads the facts about server, session and table */
    PG_CHECK_FEATURES,       /* something was refused: each optional feature is tried alone */
    PG_CHECK_CONNECT_HELPER,
    PG_CHECK_HELPER_BEGIN, /* the helper begins a transaction and reads its facts */
    PG_CHECK_RECHECK,      /* the session reads its facts again during that transaction */
    PG_CHECK_CREATE,       /* the helper creates the table */
    PG_CHECK_SETUP,        /* the session changes its settings and locks a random key */
    PG_CHECK_HELPER_TRY,   /* the helper must not get that lock */
    PG_CHECK_FINISH,       /* the session unlocks the random key, and listens for releases */
};

struct pg_session_check {
    const struct pg_params *params;
    struct pg_connection *connection;
    void (*passed)(void *context); /* it must call pg_connection_accept() */
    void *context;
    /* Accept only a later primary than this one. Empty: any primary. */
    char replaces[SERVER_ID_MAX];
    /* We have given up on a commit of this server. While its host answers, accept only the same
     * server or a later primary. Empty: any primary. */
    char abandoned[SERVER_ID_MAX];

    struct pg_peer peer;           /* these two are the result */
    char refused[2 * PG_TEXT_MAX]; /* the refused features, with the server's messages */

    enum pg_check_step step;
    struct pg_link helper;
    int rechecks;
    enum pg_feature next_feature; /* 0: the server has refused nothing yet */
    bool marked;                  /* both connections have a mark, see pg_link.mark */
    bool proxied;                 /* the backends are not those that the startup messages reached */
    bool other_primary;           /* the helper has reached another server that accepts writes */
    bool saw_primaries;           /* two at one address, since the last session that passed */
    bool table_missing;           /* and must be created */
    struct pg_creation creation;
    unsigned creations; /* attempts at this address */
    struct log_limit exposed_limit;
    uint64_t random_key; /* the key of the test lock */
    char role[64];
};

/* Becomes the check of its connection. Set the members above `peer` first. */
void pg_session_check_init(struct pg_session_check *check, struct open_handles *handles);

#endif
