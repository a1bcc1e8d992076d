#ifndef GAVEL_STORE_KV_LOCK_PLAN_H
#define GAVEL_STORE_KV_LOCK_PLAN_H

#include "store/kv/items.h"

/*
 * Turns a step on named locks into one conditional write. No I/O.
 *
 * A write compares HEAD_TABLE, and the sessions and locks that it changes. So the locks of others
 * can't make a renewal fail, unless that write gives way (lock_backoff.h).
 *
 * The server may get a second copy of a write. Most writes change a session, take a dead one out of
 * a lock, or change HEAD_TABLE. None of that can be undone, so their copy fails. The others only
 * raise the counter or withdraw our claims, which does no harm twice.
 *
 * A session that has ended is missing again, so a copy of its first write could bring it back. The
 * first try of a new session therefore also compares HEAD_LEFT. Later tries don't, because a
 * distant newcomer would never meet that condition while others keep leaving. A late copy of those
 * can bring the session back, and it is then removed like any dead one.
 *
 * Everybody raises the counter, so a write that takes a slot doesn't compare it. That write raises
 * it to the token that was planned, the bid, and reads what it was before. Each earlier holder of
 * the slot raised the counter to its token before it used it, and while it had the slot. So the bid
 * is good if it is above what was read. If not, one more than that is good for as long as we have
 * the slot, whatever others do, and a second write records it. That raises the counter by one for a
 * round trip, which is slower than the clock.
 */

/* If the layout is whole, a new session waits outside while so many others are busy writing. A
 * table with more sessions than this is crowded: see lock_backoff.h. */
constexpr int KV_WRITERS_MAX = 15;

/* How a backend keeps the table. */
struct kv_layout {
    /* Each reply has all items, and the counter is the largest of HEAD_TOKEN and the bids. A write
     * that fails reads nothing, so the backend gets neither renewals nor claims: locks.c sends them
     * as another write. If not whole, replies have what was asked for, and the server can raise
     * HEAD_TOKEN. */
    bool whole;
    size_t items_max;   /* if whole: see lock_site */
    size_t names_max;   /* if not: locks in one request; more than a step has changes */
    size_t waiters_max; /* see lock_site */
};

/* One atomic request. Starts zeroed. */
struct kv_txn {
    /* If the view's birth and these items are as expected, make the changes. */
    struct kv_items expected, changes;
    bool same_version; /* only if `whole`: the view's version is a further condition */
    uint64_t bid;      /* then read HEAD_TOKEN and raise it to this, unless `whole`; 0: none */

    /* Otherwise, or if nothing is expected: make the renewal if its items and the birth are as
     * expected, set the claims unless they have stronger ones, whose text is greater, and read. */
    struct kv_renewal {
        struct kv_items expected, changes;
    } renewal;
    struct kv_items claims, reads;
    bool sessions; /* read them all, also after the changes */
    /* Read more than names_max uses of each of these sessions, if they have so many. */
    const struct lock_removal *removals;
    size_t removal_count;
    /* NULL, or read some of the locks whose names sort after this one. */
    const char *after;
};

struct kv_plan {
    const struct kv_layout *layout;
    const struct kv_view *view;
    /* What was read during this step; NULL: nothing, so the view is a guess. */
    const struct kv_items *names_read;
    struct lock_step *step;
    struct lock_site site;
    bool vacant;          /* the last step found room for a new session, and its locks unused */
    bool has_sessions;    /* `names_read` was read together with all sessions */
    bool copy_may_arrive; /* a copy of an earlier write of this step may still arrive */
    bool renews;          /* renew the session even if the write fails */
    bool has_queued;      /* a request of this step has queued at the server */
    bool reads_first;     /* don't write on a guess */
    bool others_are_late; /* they are overdue for renewal, so write only what can't wait */
    bool insists;         /* create the session however many others are busy */
};

enum kv_next {
    KV_NEXT_READ,
    KV_NEXT_WRITE,   /* the step's results hold if it succeeds */
    KV_NEXT_DONE,    /* they hold now */
    KV_NEXT_DAMAGED, /* gavel has not written this head */
};

/* Sets the step's results, without a table, and fills in the transaction, without claims. */
enum kv_next kv_plan_step(const struct kv_plan *plan, struct kv_txn *txn);
/* The second write of a step whose bid was too low. */
void kv_plan_raise(const struct kv_plan *plan, uint64_t token, struct kv_txn *txn);
/* Whether the table has the step's epoch, and its attempt as the session's beat. */
[[nodiscard]] bool kv_view_has_beat(const struct kv_view *view, const struct lock_step *step);
/* Whether the session holds the lock or waits for it. */
[[nodiscard]] bool kv_view_has_user(const struct kv_view *view, const char *name, uint64_t session);
/* Leaves it zeroed. */
void kv_txn_finish(struct kv_txn *txn);

#endif
