#ifndef GAVEL_STORE_POSTGRES_STEPS_H
#define GAVEL_STORE_POSTGRES_STEPS_H

#include "base/log.h"
#include "store/postgres/step_connection.h"

/*
 * Steps and listings of named locks, in the table gavel_lock. A step is one message. The table is
 * checked on a new connection and after an error, and is created for the first step. The connection
 * opens for a request, and closes when the session has left or no more requests come.
 */
enum pg_steps_message {
    PG_STEPS_CHECK,
    PG_STEPS_CREATE,
    PG_STEPS_PREPARE,
    PG_STEPS_WORK,
    PG_STEPS_EPOCH,
    PG_STEPS_LISTING,
};

struct pg_steps_request {
    struct lock_step *step; /* NULL: none */
    struct instant called;
    bool needs_epoch;   /* its epoch is unknown or over */
    unsigned creations; /* of the table */
    bool refused;       /* once, so the table is checked again */
    bool overdue;       /* it has had its one new connection */
    struct instant sent;
};

struct pg_steps {
    const struct pg_params *params;
    struct open_handles *handles;
    struct pg_step_connection connection;
    struct pg_steps_request requests[3]; /* step, listing and trial, served in this order */
    struct lock_step trial;              /* stands for the batch in its `context` */
    struct pg_steps_request *running;    /* of the message in flight; NULL: none */
    enum pg_steps_message message;
    enum { PG_STEPS_UNCHECKED, PG_STEPS_MISSING, PG_STEPS_GOOD } table;
    struct pg_creation creation;
    char prefix[32]; /* of the statements that are being prepared */
    int64_t round_trip_ns;
    int64_t idle_until_ns;
    struct timer timer;
    struct log_limit exposed_limit;
};

void pg_steps_init(struct pg_steps *steps, const struct pg_params *params,
                   struct open_handles *handles);
void pg_steps_submit(struct pg_steps *steps, struct lock_step *step);
/* For a batch with TRIAL_LOCKS. */
void pg_steps_submit_trial(struct pg_steps *steps, struct store_batch *batch);
void pg_steps_close(struct pg_steps *steps);

#endif
