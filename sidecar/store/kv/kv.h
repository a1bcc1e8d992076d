#ifndef GAVEL_STORE_KV_KV_H
#define GAVEL_STORE_KV_KV_H

#include "store/kv/plan.h"
#include "store/kv/watch.h"

/*
 * Named locks on a key-value server with conditional writes. This plans a step on what is known of
 * the table, sends it, and plans again after a conflict. A backend implements kv_ops, and only
 * translates requests and replies.
 *
 * A write that has lost a race, or has to give way to a claim, is followed by a random pause that
 * grows: see pace.h. A server's error ends the step, and the session backs off.
 */
struct kv;

/* One request. All of it stays unchanged until the backend ends the call. */
struct kv_call {
    struct kv *kv;
    const struct kv_txn *txn;
    const struct kv_view *view; /* a write is for the table with this birth */
    int64_t deadline_ns;        /* BOOTTIME */
    int64_t patience_ns;        /* as in store_request */
    bool urgent;
};

struct kv_answer {
    struct kv_view found; /* without `server` */
    bool written;
    bool more; /* locks than were read for `after` */
};

struct kv_ops {
    /* Ends in kv_answered(), kv_refused() or kv_failed(), never before it returns. The server may
     * get the request late or twice. */
    void (*transact)(struct kv_call *call);
    /* Reports the locks that change after `version` ("": from now on) to kv_watch_saw(), until
     * `cancel` or kv_watch_ended(). Returns the argument for `cancel`. */
    void *(*watch)(struct kv_watch *watch, const char *version);
    void (*cancel)(void *stream);

    struct kv_layout layout;
    const char *damaged; /* explains KV_NEXT_DAMAGED */
};

/* A step or a listing in flight. Private. */
struct kv_run {
    struct kv_call call; /* the first member */
    struct kv_view view; /* that of steps is kept for the next one */
    struct kv_txn txn;
    struct kv_txn fallback; /* the second half of `txn`, where that is a request of its own */

    struct lock_step *step; /* NULL: none */
    int64_t called_ns;
    struct instant attempted; /* the session has not had the step's beat before this */
    struct instant sent;      /* the current request */
    struct kv_items fresh;    /* what the last reply has read */
    bool has_sessions;        /* see kv_plan */
    bool raising;             /* this is the second write */
    unsigned conflicts;
    bool backs_off;               /* the last write has lost a race */
    bool gave_way;                /* it had kv_txn.same_version, and was refused */
    bool overtaken;               /* ... and the version has changed */
    int64_t round_trip_ns;        /* of the last request */
    int64_t slowest_ns;           /* of all in this step */
    struct error refusal;         /* what the server said about the last write */
    char claim[32];               /* ours; empty: none yet */
    json_t *yields;               /* for the claims of others: until when, in BOOTTIME */
    char last[LOCK_NAME_MAX + 1]; /* of a listing so far */
};

/* The first member of the backend's own struct. */
struct kv {
    const struct kv_ops *ops;
    const struct store_setup *setup;
    const char *server; /* SERVER_ID_MAX bytes, which the backend keeps up to date */

    struct kv_run stepping, listing; /* private, like the rest */
    uint64_t session;                /* whose locks are in the view */
    bool vacant, insists;            /* see kv_plan */
    unsigned pauses;                 /* since the last step that has succeeded */
    unsigned refusals;               /* of writes in a row, although all was as expected */
    int64_t shortest_ns;  /* of all round trips, which tells the distance rather than the load */
    int64_t congested_ns; /* BOOTTIME until which the server counts as congested */
    struct timer pause;   /* before the step's next request */
    struct kv_watch watch;
};

/* `kv` is zeroed. The other arguments must outlive it. */
void kv_init(struct kv *kv, const struct kv_ops *ops, const struct store_setup *setup,
             struct open_handles *handles, const char *server);
/* store_type.submit_lock_step */
void kv_submit(struct kv *kv, struct lock_step *step);
/* The backend drops its calls and the watch. Finish it once the handles are closed. */
void kv_close(struct kv *kv);
void kv_finish(struct kv *kv);

/* Frees the answer's items. */
void kv_answered(struct kv_call *call, struct kv_answer *answer);
/* Only if the layout is whole: the server has neither written nor read, probably because an item
 * was not as expected. `why` is for people. */
void kv_refused(struct kv_call *call, const char *why);
/* `failure` has the reason and the text. The server may have made the changes. */
void kv_failed(struct kv_call *call, struct store_event *failure);

#endif
