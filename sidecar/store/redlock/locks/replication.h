#ifndef GAVEL_STORE_REDLOCK_LOCKS_REPLICATION_H
#define GAVEL_STORE_REDLOCK_LOCKS_REPLICATION_H

#include "store/redlock/locks/session_state.h"

/* Replicates our session of named locks to each node. */

/* Our session's claims, and what we know of each node. lock_txn.c says which round comes next. */
struct voter {
    uint64_t epoch;       /* of its table; 0: not known yet */
    int64_t seen_ns;      /* when we first saw that epoch */
    bool open;            /* it has said so */
    bool must_close;      /* its table may have gone back */
    bool wakes;           /* it announces our turns */
    int64_t strangers_ns; /* until then, node_step.has_strangers counts as true */
    uint64_t session_sum; /* of the ids in its last survey, even a late one */

    /* Our session there, in this epoch. */
    uint64_t last_attempt; /* 0: the next one has to restore */
    uint64_t last_restore; /* the last attempt that had all claims */
    bool had_session;      /* it has had the session */
    bool removed;          /* ... and has lost it, so somebody took us for dead */
};

/* The owner sets the first three members, and zeroes the rest. */
struct replication {
    struct fanout *fanout;
    void (*on_turn)(void *context, uint64_t session, const char *name); /* as in store_setup */
    void *context;

    struct voter nodes[QUORUM_NODES_MAX];
    struct session_state claims;
    struct lock_step pattern; /* for all requests: the last step, without its changes */
    uint64_t session, attempt;
    uint64_t floor; /* the largest of the nodes' clock and all counters that we have seen */
    /* The slots that we last won of a lock that has several. A vote that gives us only strays
     * resets it to 0. */
    uint64_t last_won;

    bool in_step;
    bool must_tell; /* some node has other claims than it should */
    unsigned tells; /* rounds since the last step */

    /* The one table that the session sees. */
    uint64_t closings; /* its epoch, less one */
    bool open;
};

/* The vote on one lock. */
struct claim_count {
    uint64_t won;    /* slots */
    uint64_t token;  /* the highest counter of the nodes that vote; 0 if nothing is won */
    unsigned strays; /* nodes that have granted other slots */
    enum lock_result result;
    unsigned other_slots, ahead;
};

static inline unsigned slot_count(uint64_t slots) {
    return (unsigned)__builtin_popcountll(slots);
}

enum replication_round {
    ROUND_LOOK, /* without the session */
    ROUND_TELL, /* takes nothing */
    ROUND_ASK,
};

/* Takes over the step's session and changes. */
void replication_begin_step(struct replication *replication, struct lock_step *step);
/* The further rounds of this step remove that session. */
void replication_add_removal(struct replication *replication, const struct lock_removal *removal);
/* Whether the one table that the session sees is open after this step. */
void replication_set_open(struct replication *replication, bool open);
/* Holds back the undecided claims, and tells the nodes the outcome if they need it before the next
 * step. `round` was the last one. */
void replication_end_step(struct replication *replication, enum replication_round round);
/* `task` is NULL if nobody waits for the replies. */
void replication_send(struct replication *replication, struct fanout_task *task,
                      enum replication_round round);

/* Adds what one round has won to the claim. replication_compare() must follow for each node. */
void replication_record(struct replication *replication, struct claim *claim,
                        const struct claim_count *count, uint64_t token);
/* Compares a node's result for a change that takes with the outcome of the vote. */
void replication_compare(struct replication *replication, struct claim *claim, size_t node,
                         const struct lock_change *result);
/* The next round lists the claim as a waiter, even if its call won't wait. */
void replication_join_waiters(struct claim *claim);
/* For a claim that still lacks a slot. `strays` as in struct claim_count. */
void replication_update_place(const struct fanout_task *task, struct claim *claim, unsigned strays,
                              int64_t linger_ns);
/* Ends the vote on the claim, and sets the result of the step's change. */
void replication_decide(struct replication *replication, struct claim *claim,
                        enum lock_result result);
/* Decides each undecided claim as LOCK_HELD_BACK. `round` was the last one. */
void replication_hold_back(struct replication *replication, enum replication_round round);

/* The nodes that have a vote in a round that is sent now. */
unsigned replication_open(const struct replication *replication);
/* The nodes that have lately shown strangers. */
unsigned replication_with_strangers(const struct replication *replication);
/* A node has announced a turn, as in store_setup.on_lock_turn. */
void replication_turn(struct replication *replication, size_t node, uint64_t session,
                      const char *name);
void replication_finish(struct replication *replication);

#endif
