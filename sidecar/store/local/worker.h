#ifndef GAVEL_STORE_LOCAL_WORKER_H
#define GAVEL_STORE_LOCAL_WORKER_H

#include "store/call.h"
#include "store/local/directory.h"

/*
 * Runs calls in libuv's thread pool, one at a time and in order. Each election has a worker, and so
 * have the small records and the named locks. So a slow disk never gives one of them all threads.
 *
 * A call that times out leaves its job running, and the next call waits for that job. A job
 * therefore has its own copy of all that it needs.
 */
struct local_worker;

struct local_job_ops {
    /* Sets worker->job. */
    void (*prepare)(struct local_worker *worker, const struct store_call *call);
    /* In the thread pool. */
    void (*run)(struct local_worker *worker);
    /* Finishes the call and frees the job. `call` is NULL if it has timed out or the store is
     * closed. The job may then not have run. */
    void (*finish)(struct local_worker *worker, struct store_call *call);
};

/* The owner sets the first four members, and zeroes the rest. */
struct local_worker {
    const struct local_job_ops *ops;
    struct store *store;
    const struct directory *directory;
    void *context;

    void *job;
    bool busy; /* private, like the rest */
    struct list queue;
    struct store_call *running; /* the job's call; NULL: nobody waits for the job */
    uv_work_t work;
};

void local_worker_start(struct local_worker *worker, struct store_call *call);
/* Nobody waits for the job any more. It is cancelled, unless it has begun. */
void local_worker_abandon(struct local_worker *worker);

extern const struct local_job_ops local_batch_job;
/* The worker's context is the store's `struct watch`. */
extern const struct local_job_ops local_step_job;

#endif
