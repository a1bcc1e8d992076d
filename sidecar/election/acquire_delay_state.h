#ifndef GAVEL_ELECTION_ACQUIRE_DELAY_STATE_H
#define GAVEL_ELECTION_ACQUIRE_DELAY_STATE_H

#include "election/reply.h"

/* The state of acquire_delay.c, which decides when a candidate may take a free lock. */

/* What our last look showed, on PostgreSQL. */
enum last_look {
    LOOK_HELD,    /* the lock is held, or we have not looked */
    LOOK_OPEN,    /* it is free, and the row is clean, missing or old, or the server nameless */
    LOOK_UNCLEAN, /* it is free, but its last holder may come back */
    LOOK_LATE,    /* it is free, and its last holder has written a late mark */
};

/* Anybody may read this, but only acquire_delay.c changes it; tests/lint/owners.py checks that. */
struct acquire_delay_state {
    int64_t vacant_since_ns; /* the lock may have been free since then; NEVER_NS: it is held */
    int64_t expiry_ns;       /* when the lock should be free; NEVER_NS: only a look can tell */
    int64_t redis_courtesy_end_ns; /* the last leader goes first until then */
    int64_t proof_ns;           /* when Redlock can prove that the holder's lease is over; or 0 */
    bool goes_last;             /* we stepped down on advice or were deposed, so others go first */
    uint64_t last_token;        /* of our newest grant, unless we have given it up on purpose */
    char server[SERVER_ID_MAX]; /* the last Redis or PostgreSQL that has shown its identity */
    bool new_server; /* it has replaced another, and we have not seen it confirm a holder */
    enum last_look last_look;
    int64_t watched_ns; /* when we last asked for the holder's activity */
};

#endif
