/* A batch of small records as a job for the thread pool. */
#include "base/memory.h"
#include "store/local/small_record.h"
#include "store/local/worker.h"

#include <stdlib.h>

static void prepare(struct local_worker *worker, const struct store_call *call) {
    const struct store_batch *batch = call->batch;
    struct small_record_job *job = memory_zeroed(1, sizeof *job);
    *job = (struct small_record_job){.records = store_batch_copy(batch),
                                     .count = batch->count,
                                     .trial = batch->trial,
                                     .durable = call->lane != LANE_ADVICE,
                                     .lock_until_ns = call->called.boot_ns + batch->timeout_ns / 2};
    if (batch->trial != TRIAL_LOCKS) { /* which needs no election */
        job->election = call->store->setup.elections[batch->election];
    }
    worker->job = job;
}

static void run(struct local_worker *worker) {
    small_record_run(worker->directory, worker->job);
}

static void finish(struct local_worker *worker, struct store_call *call) {
    struct small_record_job *job = worker->job;
    if (call != nullptr) {
        store_batch_set_results(call->batch, job->records);
        (void)store_complete(call, &job->event);
    }
    free(job->records);
    free(job);
}

const struct local_job_ops local_batch_job = {.prepare = prepare, .run = run, .finish = finish};
