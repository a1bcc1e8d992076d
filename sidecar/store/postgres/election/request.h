#ifndef GAVEL_STORE_POSTGRES_ELECTION_REQUEST_H
#define GAVEL_STORE_POSTGRES_ELECTION_REQUEST_H

#include "store/postgres/connection/link.h"
#include "store/postgres/election/commit_stall.h"
#include "store/postgres/election/poll.h"
#include "store/postgres/sql/sql.h"

/*
 * One election's request, and the grant that it concerns. request.c lists the messages that each
 * request needs.
 *
 * A request is queued for the lease connection, the second connection or both, and send.c sends it
 * with the next message. The reply ends the request or queues it again. These functions don't use
 * the connections: they return a pg_decision, which report.c carries out.
 */
enum pg_stage {
    PG_STAGE_IDLE,
    PG_STAGE_LOCK_QUEUED, /* waits for the lease connection */
    PG_STAGE_LOCK_SENT,   /* part of the message in flight */
    PG_STAGE_ROW_QUEUED,  /* waits for the second connection */
    PG_STAGE_ROW_SENT,
    PG_STAGE_ROW_DONE, /* the row has confirmed the grant, but the probe has not yet */
};

struct pg_op {
    enum pg_stage stage;
    enum { PG_PROBE_NONE, PG_PROBE_QUEUED, PG_PROBE_SENT } probe; /* beside a message for the row */
    struct store_call *call;      /* valid unless the stage is PG_STAGE_IDLE */
    struct store_request request; /* a copy, because a reply may arrive after the call has ended */
    struct instant called;
    struct instant sent;       /* not after any message that its lease relies on was sent */
    struct instant probe_sent; /* valid while `probe` is PG_PROBE_SENT */
    struct instant wrote;      /* not after its mint, raise or touch was sent */
    struct lock_row replaced;  /* by its mint */
    int64_t deadline_ns;       /* of the call; pg_request_send_row() may move it */
    enum pg_lock_action lock_action;
    enum pg_row_action row_action;
    int64_t row_sent_ns;     /* BOOTTIME */
    bool fails_after_unlock; /* unlock first, then report `text` */
    char text[PG_TEXT_MAX];
};

/* The lock held on the lease connection. lock_reply.c writes `held` and `nonce`, and clears the
 * rest at each TRY. row_reply.c writes the rest. */
struct pg_grant {
    bool held;
    bool minted; /* the token is committed */
    bool marked; /* so is the clean mark */
    unsigned char nonce[NONCE_BYTES];
    uint64_t token;
    uint32_t revision; /* of the row, after our last confirmed write */
    enum prior prior;
    enum prior_doubt doubt;
    int64_t longest_ttl_ns;
    int64_t granted_ms;   /* on the server's clock */
    uint64_t prior_token; /* of the grant before; 0: unknown */
    char prior_holder[sizeof((struct store_reply *)nullptr)->holder];
};

/* One election: its grant, and the request in flight. */
struct pg_election {
    const struct pg_params *params;
    struct pg_name name;
    struct pg_grant grant;
    struct pg_op op;
    struct pg_poll_cache cache;
    struct pg_commit_stall stall;
    int64_t checked_ns; /* BOOTTIME of its last message on the lease connection */
    bool mark_failed;   /* writing the clean mark failed: release without one */
    int foreign_pid;    /* backend that holds the lock without a row; 0: none */
    int64_t foreign_since_ns;
    bool released; /* a notification has not been reported yet, see candidate_count.h */
    bool released_clean;
    unsigned char ended_nonce[NONCE_BYTES]; /* of our last release that got a reply */
};

/* What the store must do next for a request. */
struct pg_decision {
    enum {
        PG_NEXT_WAIT,       /* nothing: the request is queued, or has already ended */
        PG_NEXT_REPLY,      /* report `event`, completed with facts about the connection */
        PG_NEXT_UNSURE,     /* report UNSURE, with `reason` and `text` */
        PG_NEXT_DISCONNECT, /* close the lease connection because of `text` */
    } next;
    struct store_event event;
    enum election_reason reason;
    char text[PG_TEXT_MAX];
};

[[nodiscard]] static inline bool pg_renewals_need_row(const struct pg_params *params) {
    return params->options->transaction;
}

/* Whether a probe on the lease connection must commit, because it alone may renew the lease. */
[[nodiscard]] static inline bool pg_probe_commits(const struct pg_election *election) {
    return election->params->commits && election->grant.minted &&
           !pg_renewals_need_row(election->params);
}

/* request.c */

/* Queues a new request. `op` must be filled in. */
void pg_request_begin(struct pg_election *election);
[[nodiscard]] bool pg_request_needs_lease_connection(const struct pg_op *op);
/* These two are called just before the request's message is sent. */
struct pg_lock_part pg_request_send_lock(struct pg_election *election, struct instant now,
                                         int64_t round_trip_ns);
struct pg_row_part pg_request_send_row(struct pg_election *election, struct instant now,
                                       int64_t round_trip_ns);
/* A new lease connection is up. If it replaces a silent one, no reply will come from that. */
void pg_request_reconnected(struct pg_op *op);
/* The message for the row has failed, perhaps before it could leave. After this call,
 * pg_request_row_replied() takes that failure as its reply. */
void pg_request_skip_sending_row(struct pg_op *op);
/* Call it before the request's outcome is reported, because that may begin the next one. */
void pg_request_end(struct pg_op *op);

/* lock_reply.c */

/* Repeats the last answer, or queues the request for a full check. `i` is the index of its part. */
struct pg_decision pg_request_polled(struct pg_election *election, enum pg_depth depth,
                                     const struct pg_reply *reply, size_t i);
/* The reply to a full message on the lease connection, as it concerns one election. */
struct pg_key_reply {
    const PGresult *keys; /* describes the election's key in `row` */
    int row;
    const char *not_renewed; /* from pg_why_not_renewed() */
};
/* `returned` is the result of the lock function:
 * "t", "f", "null", or "" if none was called. */
struct pg_decision pg_request_lock_replied(struct pg_election *election,
                                           const struct pg_lock_part *part, const char *returned,
                                           struct pg_key_reply reply);
/* The reply to an extra probe, which left at `sent`. It can only confirm a queued renewal. */
struct pg_decision pg_request_extra_probe_replied(struct pg_election *election, struct instant sent,
                                                  struct pg_key_reply reply);
struct pg_decision pg_request_lock_failed(struct pg_election *election,
                                          const struct pg_lock_part *part, const char *returned,
                                          const struct pg_reply *reply);
/* The lease connection has closed, or is about to. */
void pg_request_lock_lost(struct pg_election *election);

/* row_reply.c */

/* Also takes a reply whose request has ended. */
struct pg_decision pg_request_row_replied(struct pg_election *election, enum pg_row_action action,
                                          const struct pg_reply *reply);
/* Writing the clean mark failed. It is not tried again while the lock is held: the lock is released
 * without it. */
void pg_request_mark_failed(struct pg_election *election, const char *why);

#endif
