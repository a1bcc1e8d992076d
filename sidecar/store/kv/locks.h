#ifndef GAVEL_STORE_KV_LOCKS_H
#define GAVEL_STORE_KV_LOCKS_H

#include "store/kv/lock_run.h"
#include "store/kv/lock_wakeups.h"

/* Named locks on a key-value server with conditional writes. It needs no `struct kv`, so that the
 * simulator can run it without a loop. */
struct kv_locks {
    struct kv *kv; /* passed on in calls and in the watch */
    /* Gets the reply to each step, instead of the step's own `done`. */
    void (*done)(struct kv *kv, struct lock_step *step, struct store_event *event);

    const struct kv_ops *ops;
    const struct store_setup *setup;
    const char *server; /* SERVER_ID_MAX bytes, which the store keeps up to date */

    struct kv_run stepping, listing; /* private, like the rest */
    uint64_t session;                /* whose locks are in the view */
    bool vacant;                     /* see kv_plan */
    unsigned refusals;               /* of writes in a row, although all was as expected */
    struct timer pause;              /* before the step's next request */
    struct kv_wakeups wakeups;

    /* After the start, only lock_backoff.c changes these. */
    bool insists;         /* see kv_plan */
    unsigned pauses;      /* since the last step that has succeeded */
    int64_t shortest_ns;  /* of all round trips, which tells the distance rather than the load */
    int64_t congested_ns; /* BOOTTIME until which the server counts as congested */
};

/* `locks` is zeroed, except for its first two members. The other arguments must outlive it. */
void kv_locks_init(struct kv_locks *locks, const struct kv_ops *ops,
                   const struct store_setup *setup, struct open_handles *handles,
                   const char *server);
/* Keeps the rules of lock_step.h. */
void kv_locks_submit(struct kv_locks *locks, struct lock_step *step);
/* The store drops its calls and the watch. Finish it once the handles are closed. */
void kv_locks_close(struct kv_locks *locks);
void kv_locks_finish(struct kv_locks *locks);

#endif
