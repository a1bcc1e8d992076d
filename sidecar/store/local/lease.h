#ifndef GAVEL_STORE_LOCAL_LEASE_H
#define GAVEL_STORE_LOCAL_LEASE_H

#include "store/local/directory.h"
#include "store/store.h"

#include <sys/types.h>

/*
 * A replica's side of one election's lock and record. All functions block, so they run in the
 * thread pool. A lease must not be used by two threads at once.
 */

/* Identifies a file. Its path may name another one later. */
struct lock_file_id {
    dev_t device;
    ino_t inode;
};

struct local_lease {
    const struct directory *directory;
    const struct store_setup *setup;
    const char *election;

    int fd; /* holds the lock; -1: not ours */
    struct lock_file_id id;
    unsigned char nonce[NONCE_BYTES]; /* of the grant */
    uint64_t token;                   /* of the grant */
    uint64_t minted; /* greater than `token` if a new one may or may not be in the record */
    int64_t longest_ttl_ns;
    int64_t granted_ms; /* CLOCK_REALTIME */
    enum prior prior;   /* as first reported for this grant, kept for retries */
    enum prior_doubt doubt;
};

/* A request and its result. */
struct local_lease_job {
    struct store_request request;
    struct store_event event; /* the reply */
    struct lock_file_id seen; /* the lock file; zeros if there was none */
    struct problem note;      /* a problem that only needs to be logged; empty: none */
};

void local_lease_init(struct local_lease *lease, const struct directory *directory,
                      const struct store_setup *setup, const char *election);

/* Executes job->request . */
void local_lease_run_job(struct local_lease *lease, struct local_lease_job *job);

/* Frees the lock if it is ours, without the clean mark. Fast enough for the loop thread. */
void local_lease_drop(struct local_lease *lease);

#endif
