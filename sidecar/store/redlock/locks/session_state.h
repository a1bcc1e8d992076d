#ifndef GAVEL_STORE_REDLOCK_LOCKS_SESSION_STATE_H
#define GAVEL_STORE_REDLOCK_LOCKS_SESSION_STATE_H

#include "store/redlock/fanout.h"

/* A copy of all that our session holds or waits for. A step names only what changes, but a node
 * that has missed a request or lost its data needs everything. */

struct claim {
    struct lock_change wish; /* the first member; what the nodes are to have */
    struct list_link link;
    bool settled; /* the nodes have been sent this wish, and it takes nothing */
    size_t index; /* of its change in the last round, if it was not settled then */

    struct lock_change *asked; /* the change of the step, until its vote is decided */
    bool joins;                /* it has got a new ticket in that step: see replication.c */
    unsigned woken;            /* nodes that have announced our turn during the vote */
    unsigned muted;            /* nodes whose announcements we ignore: see replication_turn() */

    /* For a waiter that some nodes keep granting a slot, although the others keep refusing. */
    unsigned in_vain;   /* the former */
    int64_t in_vain_ns; /* since then */
    bool stands_aside;  /* it is not listed on them, but still asks with its ticket */
};

/* Zero at first. */
struct session_state {
    struct list unsettled, settled;
    void *by_name;
};

/* NULL: there is none. */
struct claim *session_state_find(const struct session_state *claims, const char *name);
/* Finds or creates the claim, and makes it part of the next round. */
struct claim *session_state_touch(struct session_state *claims, const char *name);
/* Copies the unsettled claims into the request, or all if it restores. */
void session_state_fill(const struct session_state *claims, struct fanout_request *request,
                        bool takes);
/* A round has been sent. Frees the claims of which nothing is left. */
void session_state_sent(struct session_state *claims);
void session_state_clear(struct session_state *claims);

#endif
