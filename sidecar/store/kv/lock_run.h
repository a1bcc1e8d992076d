#ifndef GAVEL_STORE_KV_LOCK_RUN_H
#define GAVEL_STORE_KV_LOCK_RUN_H

#include "base/random.h"
#include "store/kv/kv.h"

/* A step or a listing in flight. Private to locks.c and its helpers. Points in time are BOOTTIME.
 */
struct kv_run {
    struct kv_call call; /* the first member */
    struct kv_locks *locks;
    /* What we know of the table. That of steps is kept for the next one. Between steps,
     * lock_wakeups.c adds a lock whose turn has come. */
    struct kv_view view;
    struct kv_txn txn;
    struct kv_txn read_and_renew; /* the second half of `txn`, where that is a request of its own */

    struct lock_step *step; /* NULL: none */
    int64_t called_ns;
    /* The lease counts from here, so it must never be later than the request that stores the beat.
     */
    struct instant attempted;
    struct instant sent;        /* the current request */
    struct kv_items names_read; /* by the last reply; their values are in `view` */
    bool has_sessions;          /* see kv_plan */
    bool raising;               /* this is the second write, for a higher token */
    unsigned conflicts;
    bool backs_off;               /* the last write has lost a race */
    bool gave_way;                /* it had kv_txn.same_version, and was refused */
    bool version_changed;         /* ... and the read after it has found another version */
    struct error refusal;         /* what the server said about the last write */
    char last[LOCK_NAME_MAX + 1]; /* of a listing so far */

    /* lock_backoff.c sets these. */
    int64_t round_trip_ns; /* of the last request */
    int64_t slowest_ns;    /* of all in this step */

    /* lock_reservations.c sets these. */
    char claim[32]; /* ours; empty: none yet */
    json_t *yields; /* for the claims of others: until when */
};

/* Never 0. */
static inline uint64_t kv_random_id(void) {
    uint64_t id;
    random_bytes(&id, sizeof id);
    return id | 1;
}

[[nodiscard]] static inline bool kv_can_renew(const struct lock_step *step) {
    return step->renewed != nullptr && step->session != 0 && !step->leave;
}

#endif
