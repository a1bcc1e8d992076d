#ifndef GAVEL_STORE_POSTGRES_NAMED_CONNECTION_H
#define GAVEL_STORE_POSTGRES_NAMED_CONNECTION_H

#include "base/timer.h"
#include "store/postgres/route.h"
#include "store/postgres/sql_steps.h"

/*
 * The connection for named locks. It shares nothing with those of the elections. It holds no lock,
 * so any primary will do, also behind a pooler. A new one may be opened beside a silent one: a
 * reply on the old one cancels that, or else the new one replaces it.
 *
 * Events come only from the loop, and may call anything.
 */
struct pg_named_events {
    void (*opened)(void *context); /* a message that was in flight gets no reply */
    void (*failed)(void *context, enum pg_failure failure, const char *text); /* to connect */
    struct pg_link_events link; /* of the connection that is up */
};

struct pg_named_connection {
    const struct pg_params *params;
    const struct pg_named_events *events;
    void *context;

    struct pg_link *link; /* PG_LINK_DOWN: it is not up */
    struct pg_named_peer peer;
    bool connected_before;

    enum { PG_OPEN_IDLE, PG_OPEN_START, PG_OPEN_RESOLVE, PG_OPEN_CONNECT, PG_OPEN_FACTS } opening;
    struct pg_link links[2]; /* the other one is being opened */
    struct pg_route route;
    struct timer timer;
    bool asks_server;        /* for its identity */
    bool skipped, patient;   /* as in gate.h */
    enum pg_failure failure; /* the worst of this round, with its message */
    char text[PG_TEXT_MAX];
};

/* Set the first three members before. */
void pg_named_connection_init(struct pg_named_connection *connection, struct open_handles *handles);
/* Starts to open a new one, unless that is under way. */
void pg_named_connection_open(struct pg_named_connection *connection);
void pg_named_connection_cancel_opening(struct pg_named_connection *connection);
/* Closes the one that is up, without an event. */
void pg_named_connection_drop(struct pg_named_connection *connection);
/* Uses the setup's URL and login from now on. */
void pg_named_connection_reload(struct pg_named_connection *connection);
void pg_named_connection_close(struct pg_named_connection *connection);

#endif
