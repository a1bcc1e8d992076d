#ifndef GAVEL_STORE_KV_KV_H
#define GAVEL_STORE_KV_KV_H

#include "store/call.h"
#include "store/kv/lock_plan.h"

/*
 * A whole store on a key-value server with conditional writes. The store implements kv_ops, and
 * only translates requests and replies. This folder has the rest:
 *
 *     elections.c   runs the rules of cas_lease.h on the key ELECTION
 *     records.c     keeps each small record in the key ELECTION/RECORD
 *     locks.c       keeps the table of named locks as the items that items.h describes
 *
 * These keys are items too, of the kind ITEM_KEY. All names are relative to the namespace.
 * tests/kit/example_store.c is a complete example.
 *
 * The server must never lose a write that it has acknowledged, not even in a crash or a failover.
 * A key that has gone back can look free while its leader still works, so there would be two. That
 * rules out asynchronous replication. The contract suite cannot check this.
 */
struct kv;
struct kv_call;
struct kv_watch;
struct cas_lease;

/* No election begins with "_", so a store can keep the table of named locks below this key. */
#define KV_LOCKS_KEY "_locks"

#define KV_UNEXPECTED_REPLY "unexpected reply format; check the store's URL"

struct kv_ops {
    /* Sends call->txn. If its items are as expected, the server makes all its changes, and
     * otherwise none. Then it reads. This ends in kv_answered(), kv_refused() or kv_failed(), soon
     * after the deadline at the latest, and never before it returns. The server may get the request
     * late or twice. After call->patience_ns without a reply, send it again on a spare connection,
     * and keep waiting on the first. Otherwise one dead connection costs the leader its lease.
     *
     * The write of a lease whose key exists has one more condition: the key must still have the
     * version call->lease->record.version. Without it there can be two leaders, because a late
     * request can bring a deleted value back. */
    void (*transact)(struct kv_call *call);
    /* Reports the changes after `version` ("": from now on) to kv_watch_saw(), until `cancel` or
     * kv_watch_ended(), and never before it returns. Returns the argument for `cancel`, which must
     * not be NULL. If the server has no watches, report nothing. Followers then see a release only
     * at their next poll, so set store_type.poll_ns. */
    void *(*watch)(struct kv_watch *watch, const char *version);
    void (*cancel)(void *stream);

    /* As in store_ops. After `close`, calls and watches report nothing more. */
    bool (*reload)(struct store *store, const struct store_access *access, struct error *error);
    void (*lock_space)(const struct store *store, size_t election, char *text, size_t size);
    void (*close)(struct store *store);
    void (*free)(struct store *store);

    /* The server has answered for the first time, or is back. Call kv_connected() now, or after
     * asking for its version. */
    void (*on_connect)(struct kv *kv);
    /* For a store whose small records are not keys, see records.h. Otherwise NULL. */
    void (*start_batch)(struct kv *kv, struct store_call *call);

    struct kv_layout layout; /* of the table of named locks */
    size_t keys_max;         /* in a transaction on small records; 0: no limit */
    const char *foreign;     /* explains an election's key whose value gavel did not write */
    const char *damaged;     /* the same for the head of the table */
};

/* --- The store -------------------------------------------------------------------------------- */

constexpr int KV_WATCHES_MAX = 32; /* each takes a connection; further elections only poll */

/* The first member of the store's own struct. */
struct kv {
    struct store base;
    const struct kv_ops *ops;
    char server[SERVER_ID_MAX]; /* see kv_set_server() */
    bool slow; /* a lease has no time to connect, so other requests must leave it its connection */

    bool connected; /* private, like the rest */
    struct kv_elections *elections;
    struct list batches;
    struct kv_locks *locks;
    struct store_call *steps[2]; /* in flight: a step and a listing */
};

/* For store_type.ops. */
extern const struct store_ops kv_store_ops;

/* Takes the place of store_init(). */
void kv_init(struct kv *kv, const struct store_type *type, const struct kv_ops *ops,
             const struct store_setup *setup);
/* Names the server, before its answer is reported. If it is another one now, what was seen on the
 * last one no longer proves that a lease has expired. */
void kv_set_server(struct kv *kv, const char *server);
/* Shows the server in the log and the status. `version` may be empty. */
void kv_connected(struct kv *kv, const char *address, const char *version);

/* --- Transactions ----------------------------------------------------------------------------- */

struct kv_answer {
    /* The items that were read, without those that don't exist. Leave out `server`. For a lease,
     * `version` is that of its key, also after a write: new with each write, and shorter than
     * CAS_VERSION_MAX. The table has a `birth`, as does a lease that was read or created. */
    struct kv_view found;
    bool written;
    /* The server has cut the reply short. More locks follow txn->after, or the keys that are
     * missing from `found` may exist. */
    bool more;
    bool rerouted; /* it came on a second connection, while the first one is still silent */
};

/* The part of this folder that waits for a call. */
struct kv_caller {
    void (*answered)(struct kv_call *call, struct kv_answer *answer);
    void (*refused)(struct kv_call *call, const char *why);
    void (*failed)(struct kv_call *call, struct store_event *failure);
};

/* One transaction. All of it stays unchanged until the store ends it. */
struct kv_call {
    struct kv *kv;
    enum call_kind kind;
    enum call_lane lane;
    /* For a lease or small records it has only `expected`, `changes` and `reads`, and each key that
     * changes is in all three. Only a trial has changes and expects nothing. A plain read may have
     * more than kv_ops.keys_max keys. */
    const struct kv_txn *txn;
    const struct kv_view *view;    /* CALL_LOCKS: a write is for the table with this birth */
    const struct cas_lease *lease; /* CALL_LEASE: `record.version` is the version last seen */
    int64_t deadline_ns;           /* BOOTTIME */
    int64_t patience_ns;           /* as in store_request */
    bool urgent;                   /* it should not queue behind other requests */
    bool trial; /* change nothing, but fail if the login may not make these changes */
    const struct kv_caller *caller;
};

/* Frees the answer's items. */
static inline void kv_answered(struct kv_call *call, struct kv_answer *answer) {
    call->caller->answered(call, answer);
}

/* The server has neither written nor read, probably because an item was not as expected. A read
 * follows. If the table's layout is whole, each of its conflicts ends like this; otherwise none
 * does. `why` is for people. */
static inline void kv_refused(struct kv_call *call, const char *why) {
    call->caller->refused(call, why);
}

/* `failure` has the reason and the text. The server may have made the changes. */
static inline void kv_failed(struct kv_call *call, struct store_event *failure) {
    call->caller->failed(call, failure);
}

/* --- Watches ---------------------------------------------------------------------------------- */

/* A watch only gives hints, so it may miss changes or fall silent. */
struct kv_watch {
    struct kv *kv;
    const char *key; /* of an election; NULL: it watches the locks of the table */
    void *stream;    /* from kv_ops.watch; NULL: none */

    /* Private, like the rest. The stream has named a version, and has reported nothing yet. A
     * version may be too old, and some API servers fail a watch without one. So both are tried in
     * turn. */
    bool version_in_doubt;
    void (*saw)(struct kv_watch *watch, struct kv_view *view);
    void (*ended)(struct kv_watch *watch, bool refused);
};

/* A message has shown the key with its version, or some of the locks. Frees the items. */
static inline void kv_watch_saw(struct kv_watch *watch, struct kv_view *view) {
    watch->saw(watch, view);
}

/* The stream has ended without `cancel`. `refused`: another one would not work either, for now. */
static inline void kv_watch_ended(struct kv_watch *watch, bool refused) {
    watch->stream = nullptr;
    watch->ended(watch, refused);
}

/* --- For the parts of this folder ------------------------------------------------------------- */

/* These follow the connection by the outcome of each call for a lease or a job. */
static inline void kv_server_answered(struct kv *kv) {
    if (!kv->connected && !kv->base.handles.closing) {
        kv->connected = true;
        kv->ops->on_connect(kv);
    }
}

static inline void kv_server_failed(struct kv *kv, const struct store_event *failure) {
    if (failure->reply.reason == REASON_STORE_UNREACHABLE && !failure->reply.overloaded) {
        kv->connected = false;
    }
}

#endif
