#ifndef GAVEL_STORE_POSTGRES_CONNECTION_POOL_H
#define GAVEL_STORE_POSTGRES_CONNECTION_POOL_H

#include "base/timer.h"
#include "store/postgres/connection/keep_open.h"
#include "store/postgres/connection/route.h"
#include "store/postgres/sql/sql.h"

/*
 * A pool of at most two connections, for all statements about elections and records that may have
 * to wait. This keeps them off the lease connection, where they would delay renewals. They lead to
 * the server of the lease connection. Usually at most one is open. We call it "the second
 * connection", because the lease connection is the first. One that opens beside it is "the spare".
 * Either entry can have either role. pool.c says when each opens and closes.
 *
 * Callbacks come only from the loop, and may call anything.
 */
enum pg_client { PG_CLIENT_ROWS, PG_CLIENT_RECORDS, PG_CLIENT_COUNT };
constexpr int PG_POOL_SIZE = 2;

/* Each client waits for at most one reply. */
struct pg_pool_client {
    /* If the connection was lost, the reply has failed. */
    void (*replied)(void *context, const struct pg_reply *reply);
    /* The client was waiting for a connection, and none could be opened. */
    void (*connect_failed)(void *context, const struct pg_reply *reply);
    void *context;
    int64_t patience_ns; /* how long it waits for the other client before the spare opens */
    int64_t keep_ns;     /* how long the connection stays open after its reply, at least */
    /* It has nothing but advice to send. batches.c sends the oldest batch first, so advice with a
     * job's batch queued behind it counts as a job's. */
    bool advice;

    /* Private. BOOTTIME since which it waits for a connection, or after sending for its reply. 0:
     * it has nothing to send, or has just got a reply. */
    int64_t waiting_since_ns;
};

/* What a busy connection is waiting for. */
enum pg_pool_message {
    PG_POOL_REQUEST,      /* the reply for a client */
    PG_POOL_SUPERSEDED,   /* an overdue reply, whose request was repeated on the other connection */
    PG_POOL_IDLE_CHECK,   /* the reply to our own query, which shows that it still works */
    PG_POOL_HOUSEKEEPING, /* a ROLLBACK, or `warm_up` on a new connection */
};

/* One connection of the pool. All points in time are on BOOTTIME. */
struct pg_pool_entry {
    struct pg_pool *pool;
    struct pg_link link;
    const struct pg_route *route; /* where it was last opened to */
    bool logged_in;               /* the last attempt to connect has succeeded */
    /* While it connects: it is wanted only for advice or to hold a place, so a failure is not kept
     * in open_error. */
    bool optional;
    /* Once it is open: its last message was advice, or it was optional and has had no message yet.
     * That doesn't extend keep_until_ns, but pg_pool_keep_for_advice() applies to it. */
    bool advice_only;
    /* If `failed`: opening or sending has failed, and the timer reports it. */
    struct pg_reply error;

    enum pg_pool_message message;
    struct pg_pool_client *client; /* waits for the reply; NULL: nobody does */
    int64_t overdue_at_ns;         /* from then on, the client may repeat its request */

    int64_t opened_ns;      /* when connecting began */
    int64_t idle_ns;        /* how long it stays open after any use */
    int64_t keep_until_ns;  /* if it is idle then, it closes */
    int64_t check_after_ns; /* from then on, it gets an idle check before the rows use it */
};

struct pg_pool {
    const struct pg_params *params;
    struct pg_pool_client clients[PG_CLIENT_COUNT];
    void (*changed)(void *context);   /* waiting clients should call pg_pool_ask_to_send() again */
    void (*read_only)(void *context); /* the server has refused a write for that reason */
    /* No connection could be opened there, or it led to another server. */
    void (*route_failed)(void *context, const struct pg_route *route);
    void *context;
    int64_t round_trip_ns; /* of the lease connection; the owner keeps it up to date */

    struct pg_pool_entry entries[PG_POOL_SIZE];
    struct timer timer;
    int64_t no_spare_until_ns; /* the pause after the spare has failed to open */
    int64_t reserved_until_ns; /* see pg_pool_reserve() */
    int64_t advice_until_ns;   /* see pg_pool_keep_for_advice() */
    struct pg_keep_open hold;
    bool slow_to_open;     /* the last attempt to connect took long, or timed out */
    struct pg_sql warm_up; /* see pg_pool_warm_up() */
    /* Why the last attempt to connect failed, unless it was optional. A success clears it. */
    char open_error[PG_TEXT_MAX];
};

/* Set the members above `entries` before the first use. */
void pg_pool_init(struct pg_pool *pool, struct open_handles *handles);
/* Returns whether the client can send now. If not, it counts as waiting, and the pool connects
 * through `route` if that helps. */
[[nodiscard]] bool pg_pool_ask_to_send(struct pg_pool *pool, enum pg_client id,
                                       const struct pg_route *route);
/* The client has nothing more to send. It still gets the reply to a message in flight. */
void pg_pool_stop_waiting(struct pg_pool *pool, enum pg_client id);
/* Sends one transaction after pg_pool_ask_to_send() has returned true, and frees its text. If the
 * reply takes longer than `overdue_ns` (0: no limit), the client can ask for the other connection
 * and send again. It then gets only the second reply. */
void pg_pool_send(struct pg_pool *pool, enum pg_client id, struct pg_sql *sql, int64_t overdue_ns);
/* Connects ahead of a likely request. A new backend is slow at first, so it runs `warm_up` if it
 * has nothing else to do. Takes over the text. */
void pg_pool_warm_up(struct pg_pool *pool, const struct pg_route *route, struct pg_sql *warm_up);
/* If a connection is open, it stays open for at least this long. For as long, the rows use it
 * without an idle check, which saves them a round trip. If both are open, this affects only one. */
void pg_pool_keep(struct pg_pool *pool, int64_t keep_ns);
/* Holds a place on the server, if keep_open.h allows it and there is no pooler. One connection then
 * stays open for as long as this is called at least twice per ttl. */
void pg_pool_hold(struct pg_pool *pool, const struct pg_route *route);
/* Keeps a connection that was last used for advice open for this long. */
void pg_pool_keep_for_advice(struct pg_pool *pool, int64_t keep_ns);
/* Reserves one connection for the rows for this long, because renewals have no time to wait for
 * records. These use the spare, unless the server refuses it. */
void pg_pool_reserve(struct pg_pool *pool, int64_t time_ns);
[[nodiscard]] bool pg_pool_is_reserved(const struct pg_pool *pool);
/* Closes the connections on which no client is waiting for a reply. */
void pg_pool_close_unused(struct pg_pool *pool);
/* Why a client is still waiting for a connection. */
const char *pg_pool_why_waiting(const struct pg_pool *pool);
void pg_pool_close(struct pg_pool *pool);

#endif
