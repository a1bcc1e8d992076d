#ifndef GAVEL_LOCKS_CALL_H
#define GAVEL_LOCKS_CALL_H

#include "base/list.h"
#include "store/lock_step.h"

/* One caller's request for a named lock, from its wait to its release. */

constexpr int LOCK_COMMAND_MAX = 64;
constexpr int LOCK_CALLS_MAX = 10000; /* held or waiting, in one sidecar */

enum call_state {
    CALL_WAITING,
    CALL_HELD,
    CALL_RELEASING, /* its owner has let go, and waits until the store has that */
    CALL_RELEASED,  /* this and the rest are final */
    CALL_BUSY,
    CALL_FAILED,
    CALL_LOST,
};

enum call_cause {
    CALL_CAUSE_NONE,
    CALL_CAUSE_TAKEN,         /* others hold it, or come first */
    CALL_CAUSE_CLOSED,        /* the table is new */
    CALL_CAUSE_STORE,         /* steps fail */
    CALL_CAUSE_REFUSED,       /* ... and will until somebody acts */
    CALL_CAUSE_UNSUPPORTED,   /* the store hides its identity */
    CALL_CAUSE_OTHER_SLOTS,   /* see `other_slots` */
    CALL_CAUSE_TOO_MANY,      /* calls in this sidecar */
    CALL_CAUSE_TABLE_FULL,    /* in the store */
    CALL_CAUSE_DAMAGED,       /* this lock in the store */
    CALL_CAUSE_SHUTTING_DOWN, /* this sidecar */
    CALL_CAUSE_EXPIRED,       /* our session was not renewed in time */
    CALL_CAUSE_BROKEN,        /* by an operator; the call stays CALL_HELD until its slot is free */
    CALL_CAUSE_FORGOTTEN,     /* the store has lost our session */
};

/* Who has made a call, for the listing. */
struct lock_process {
    int64_t pid;                        /* 0: unknown */
    char command[LOCK_COMMAND_MAX + 1]; /* printable; "": unknown */
};

/* One caller's wish for one slot of a lock. Its owner zeroes it, sets the first three members, and
 * keeps it in place until it has been told a final state, or has ended or abandoned it. */
struct lock_call {
    unsigned slots;
    int64_t wait_ns; /* for other holders; NEVER_NS: no limit */
    /* The state has changed, or why it waits. May end any call, and free this one if it is over. */
    void (*told)(struct lock_call *call);
    const struct lock_process *process; /* optional */

    enum call_state state;
    enum call_cause cause;
    uint64_t token; /* CALL_HELD, like `slot` */
    unsigned slot;
    int64_t granted_ns; /* BOOTTIME; locks.c sets it */
    bool broken;        /* see queues_break() */
    unsigned other_slots;

    struct lock_queue *queue; /* private, like the rest; NULL: it is over */
    struct list_link in_queue, in_all, in_news;
    uint64_t number; /* rises with each call, end of a wait, and release */
    int64_t due_ns;  /* BOOTTIME at which its wait ends, or its slot is taken away */
    bool patient;    /* its wait has not ended */
    bool has_news;
    bool orphan; /* stands in for an abandoned call */
};

#endif
