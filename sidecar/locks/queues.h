#ifndef GAVEL_LOCKS_QUEUES_H
#define GAVEL_LOCKS_QUEUES_H

#include "locks/call.h"

/*
 * The callers in this sidecar, in one queue for each name. The store sees only what each queue
 * wants as a whole, so its work doesn't grow with the callers. Pure, except that it allocates.
 * Zeroed at the start, with due_ns set to NEVER_NS.
 */
struct lock_queues {
    struct list calls;   /* held or waiting */
    struct list holders; /* held calls that have an owner, oldest first, linked by in_queue */
    size_t held, waiting;
    size_t patient;                         /* waiting calls whose wait has not ended */
    uint64_t granted, ended[CALL_LOST + 1]; /* counts of calls, the second by final state */
    int64_t due_ns;                         /* no call is due earlier */

    char last_lost[LOCK_NAME_MAX + 1]; /* the name, for the status */

    /* A queue is in one of these, unless it only holds. */
    struct list urgent;  /* the store must hear from it */
    struct list polled;  /* it asks again when there is room */
    struct list resting; /* it waits for its turn */
    struct list outside; /* the lock has too many waiters to list it */
    struct list asked;   /* in the step under way, in the order of its changes */
    size_t count;

    /* Only requests.c changes these. It explains what a stale session is. */
    uint64_t asked_number; /* the last call that the step in flight was sent for */
    bool has_unnamed;      /* the last step has not named all stale sessions as suspects */
    bool put_off;          /* a call still waits because a stale session may be in its way */
    bool met_stale;        /* the last request for a slot may have failed because of one */

    struct list news; /* of calls */
    uint64_t last_number;
    void *by_name;
};

/* Returns whether it is the only one that waits for this name. */
[[nodiscard]] bool queues_add(struct lock_queues *queues, struct lock_call *call, const char *name,
                              int64_t now_ns);
/* Fails a call that was never added. */
void queues_refuse(struct lock_queues *queues, struct lock_call *call, enum call_cause cause);
/* Forgets a call in any state. Its slot stays taken until `keep_until_ns`, if that is not 0. */
void queues_remove(struct lock_queues *queues, struct lock_call *call, int64_t keep_until_ns);
/* Frees the slot of a held call, which becomes CALL_RELEASED when a step has carried that to the
 * store, or the session has ended. */
void queues_release(struct lock_queues *queues, struct lock_call *call);
/* Notifies the holders of this name that they are `broken`, which counts as their loss. Each stays
 * CALL_HELD and keeps its slot until it is removed, or until `until_ns`. Returns their number. */
size_t queues_break(struct lock_queues *queues, const char *name, int64_t until_ns);
/* Counts a held call as lost, although its state stays. */
void queues_count_loss(struct lock_queues *queues, const struct lock_call *call);
/* Of a call that is not over. */
const char *queues_name(const struct lock_call *call);
/* NULL: there is none. */
struct lock_call *queues_next_news(struct lock_queues *queues);

/* Ends the waits and holds that are due. `trouble` is CALL_CAUSE_STORE while steps fail. */
void queues_expire(struct lock_queues *queues, int64_t now_ns, enum call_cause trouble);
/* Fails all waiting calls. */
void queues_fail(struct lock_queues *queues, enum call_cause cause);
/* Steps fail. Fails the calls whose wait has ended, and tells the others. */
void queues_trouble(struct lock_queues *queues);
/* All that is held now is lost at this time. */
void queues_limit_holds(struct lock_queues *queues, int64_t until_ns);
/* The session is over. All that is held is lost, and waiters start again. */
void queues_reset(struct lock_queues *queues, enum call_cause cause);

/* It may be the turn of this name. */
void queues_wake(struct lock_queues *queues, const char *name);
/* All resting queues ask again. Returns their number. */
size_t queues_poll(struct lock_queues *queues);
/* The same for those outside. */
void queues_return(struct lock_queues *queues);

/* All owners must have removed their calls. */
void queues_finish(struct lock_queues *queues);

/* --- The queues in a step: requests.c --------------------------------------------------------- */

/* Returns the number of changes. When the step has ended, call requests_end(). */
size_t requests_begin(struct lock_queues *queues, struct lock_change *changes, size_t max);
/* Call this for each reply that has results, before the next two. `unnamed`: a session is stale
 * now, and was not among the step's suspects. */
void requests_learn_stale(struct lock_queues *queues, bool any, bool unnamed);
/* For a step that safety_accept() has accepted. Returns whether a change was held back for lack of
 * a token. */
[[nodiscard]] bool requests_answered(struct lock_queues *queues, const struct lock_step *step);
/* The table has no room for our session, but a stale one may be the reason. */
void requests_put_off(struct lock_queues *queues);
/* The queues that got no answer ask again. */
void requests_end(struct lock_queues *queues);

#endif
