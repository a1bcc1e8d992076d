/* A step or a listing of named locks as a job for the thread pool. */
#include "base/memory.h"
#include "base/random.h"
#include "store/local/table_file.h"
#include "store/local/watch.h"
#include "store/local/worker.h"

#include <stdio.h>
#include <stdlib.h>

static void prepare(struct local_worker *worker, const struct store_call *call) {
    const struct lock_step *step = call->step;
    size_t names = step->change_count + 1;
    size_t extra = step->suspect_count * sizeof *step->suspects +
                   names * (sizeof *step->changes + LOCK_NAME_MAX + 1);
    struct table_job *job = memory_zeroed(1, sizeof *job + extra);
    job->step = *step;
    job->step.suspects = (uint64_t *)(job + 1);
    for (size_t i = 0; i < step->suspect_count; i++) {
        job->step.suspects[i] = step->suspects[i];
    }
    job->step.changes = (struct lock_change *)(job->step.suspects + step->suspect_count);
    char *name = (char *)(job->step.changes + step->change_count);
    for (size_t i = 0; i < step->change_count; i++) {
        job->step.changes[i] = step->changes[i];
        job->step.changes[i].name = name;
        name += snprintf(name, LOCK_NAME_MAX + 1, "%s", step->changes[i].name) + 1;
    }
    if (step->only != nullptr) {
        job->step.only = name;
        snprintf(name, LOCK_NAME_MAX + 1, "%s", step->only);
    }
    job->identity = call->store->setup.identity;
    job->until_ns = call->called.boot_ns + step->timeout_ns / 2;
    random_bytes(&job->random, sizeof job->random);
    job->random |= 1;
    worker->job = job;
}

static void run(struct local_worker *worker) {
    table_file_run(worker->directory, worker->job);
}

static void finish(struct local_worker *worker, struct store_call *call) {
    const struct watch *watch = worker->context;
    struct table_job *job = worker->job;
    if (call != nullptr) {
        struct lock_step *step = call->step;
        for (size_t i = 0; i < step->change_count; i++) {
            job->step.changes[i].name = step->changes[i].name;
            step->changes[i] = job->step.changes[i];
        }
        step->result = job->step.result;
        step->result.wakes = watch->wd >= 0;
        (void)store_complete(call, &job->event);
    }
    lock_table_finish(&job->table);
    free(job);
}

const struct local_job_ops local_step_job = {.prepare = prepare, .run = run, .finish = finish};
