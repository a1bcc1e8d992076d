#ifndef GAVEL_TESTS_CONTRACT_H
#define GAVEL_TESTS_CONTRACT_H

#include "store/store.h"

/*
 * What the contract suite needs to know about a store. To test a new store, add a file that defines
 * `contract_subject` and a line in CMakeLists.txt:
 *
 *     gavel_contract(redis subject_redis.c gavel_store_redis)
 *
 * Each subject becomes a program, `contract_NAME`. Every test uses its own namespace, so all of
 * them can share one server or folder.
 */

/* The server or folder that the subject created. */
struct contract_space {
    char url[512];
    struct store_access access; /* user, password and TLS, if needed */
    const void *settings;       /* values of the store's own options; NULL: the defaults */
    uv_loop_t *loop;            /* of the current test; set by the suite */
    void *data;                 /* private to the subject */
};

struct contract_subject {
    const char *name;
    const struct store_type *type;

    /* Called once: creates the empty server or folder and sets `url`, and what else it needs.
     * On false, it is not possible here (e.g. a program is missing), `why` says why, and the suite
     * is skipped. */
    bool (*start)(struct contract_space *space, char *why, size_t why_size);
    void (*stop)(struct contract_space *space);

    /* Simulates a hung server or disk: until thaw, requests are neither answered nor refused.
     * Called only while no request is in flight. NULL: not possible. */
    void (*freeze)(struct contract_space *space);
    void (*thaw)(struct contract_space *space);

    /* Closes all connections to the server. NULL: there are none. */
    void (*disconnect)(struct contract_space *space);
    /* Overwrites a small record with 501 characters, which gavel cannot have written. NULL: not
     * possible. */
    void (*damage)(struct contract_space *space, const char *namespace_, const char *election,
                   const char *record);
    /* For stores on store/kv: gives an election's key a new version, but leaves its value. */
    void (*touch)(struct contract_space *space, const char *namespace_, const char *election);
    /* Moves BOOTTIME forward. For stores that measure leases on this clock, and leave a lock to
     * expire when it is released without the clean mark. NULL: each release frees the lock. */
    void (*skip_time)(int64_t time_ns);
    /* For stores that reply before all their servers have: whether the rest is done too. */
    bool (*is_idle)(const struct store *store);
    /* For stores whose servers vote: opens the table of named locks on each, which a step would do
     * only after 10 s. The suite then judges the outcomes of steps, not each verdict and slot. */
    void (*open_tables)(struct contract_space *space, const char *namespace_);

    enum store_batch_use batch_use; /* unless a test chooses another */
    bool wakes;                     /* a clean release sends a WAKE to the others */
    bool expires;                   /* a lock that is not renewed expires after its ttl */
    bool frees_on_close;            /* closing the store frees its locks */
    bool limits_waiters;            /* a named lock lists LOCK_WAITERS_MAX, and polls only read */
    bool reports_since;             /* replies have the time of the grant */
    bool standalone;                /* see store_reply.standalone */
};

extern const struct contract_subject contract_subject;

static inline bool contract_votes(void) {
    return contract_subject.open_tables != nullptr;
}

/* The test groups. Each returns the number of failures. */
int contract_locking(void);
int contract_priors(void);
int contract_tokens(void);
int contract_lifecycle(void);
int contract_timeouts(void);
int contract_records(void);
int contract_advice(void);
int contract_looks(void);
int contract_named_locks(void);

#endif
