#ifndef GAVEL_STORE_CALL_H
#define GAVEL_STORE_CALL_H

#include "base/list.h"
#include "base/timer.h"
#include "store/store.h"

/*
 * The store's side of store.h. Each request, batch and step becomes a call. A store starts the call
 * in store_ops.start, and ends it with store_complete(). call.c keeps the rest of the contract: it
 * watches the deadline, updates the status, and delivers exactly one reply. That never happens
 * before the caller's store_submit() has returned, or after the store was closed.
 */

enum call_kind {
    CALL_LEASE,   /* acquires, renews or releases the lock of an election */
    CALL_RECORDS, /* a batch of small records, see records.h */
    CALL_LOCKS,   /* a step or a listing of named locks, see lock_step.h */
};

/* How important a call is, the most important first. call.c starts every call at once, so any order
 * is up to the store. Advice must not cost a lease its time or its connection, but it may go ahead
 * of a job: PostgreSQL sends batches of records oldest first, whatever their lane. */
enum call_lane {
    LANE_LEASE,
    LANE_WORK,   /* jobs and named locks */
    LANE_ADVICE, /* members and trials */
};

/* Valid until it is finished. After a close, it is valid until store_ops.free, but its batch or
 * step is not. */
struct store_call {
    struct store *store;
    enum call_kind kind;
    enum call_lane lane;
    /* All kinds have `op`, `election`, `timeout_ns` and `patience_ns`. The rest is for a lease. */
    struct store_request request;
    struct store_batch *batch; /* NULL unless it is CALL_RECORDS */
    struct lock_step *step;    /* NULL unless it is CALL_LOCKS */
    struct instant called;
    int64_t deadline_ns; /* BOOTTIME; see store_call_set_deadline() */

    /* The store sets `expire` in `start`, and it is called at the deadline. It finishes the call,
     * with a text that says what the store was waiting for. It may stay NULL if a transport reports
     * timeouts itself, as those of Redis and HTTP do: they must also deal with the connection. */
    void (*expire)(struct store_call *call);
    void *context; /* the store's own */

    struct list_link link; /* see store_call_enqueue() */
    struct list *queue;    /* private, like the rest */
    struct list_link store_link;
    bool starting;
    struct store_event *early_reply; /* it was finished in `start`, and the loop delivers this */
};

struct store_ops {
    void (*start)(struct store *store, struct store_call *call);
    /* Updates the status just before the reply is delivered, and may add a text to the event. It is
     * not called for advice or named locks. NULL: store_status_reply() does it. */
    void (*report)(struct store_call *call, struct store_event *event);
    /* See store_reload() and store_lock_space(). */
    bool (*reload)(struct store *store, const struct store_access *access, struct error *error);
    void (*lock_space)(const struct store *store, size_t election, char *text, size_t size);
    /* Closes all that is counted in `handles`. The calls have been dropped already. */
    void (*close)(struct store *store);
    /* Frees the store's memory, once its handles are closed. */
    void (*free)(struct store *store);
};

/* The first member of every store. */
struct store {
    const struct store_type *type;
    struct store_setup setup;
    struct open_handles handles; /* `closing` is set as soon as the store is closed */

    struct list calls; /* private, like the rest */
    size_t started;    /* calls started since `calls` was last empty */
    struct timer timer;
    void (*closed)(void *context);
    void *closed_context;
};

/* For store_type.open, once that can no longer fail. `store` is zeroed, except that handles may
 * already be counted in it. */
void store_init(struct store *store, const struct store_type *type,
                const struct store_setup *setup);

/* Delivers the reply and frees the call. It fills in the event's type, op and election. The
 * receiver may make new requests or close the store, so this returns whether the store is still
 * open. After a close it does nothing.
 *
 * From within the call's own `start`, the reply is copied and delivered later. The texts of records
 * and the table of a step are not copied. */
[[nodiscard]] bool store_complete(struct store_call *call, struct store_event *event);

/* Moves the deadline of a call that has `expire`. */
void store_call_set_deadline(struct store_call *call, int64_t deadline_ns);

/* Appends the call to a queue of the store's own, through `link`. It leaves the queue when it is
 * finished or the store is closed. A call can be in only one queue. */
void store_call_enqueue(struct store_call *call, struct list *queue);
/* NULL if the queue is empty. */
struct store_call *store_call_first(const struct list *queue);

/* What the call's reply is about, for the functions of status.h. */
size_t store_call_about(const struct store_call *call);

#endif
