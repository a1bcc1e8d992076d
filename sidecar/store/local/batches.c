#include "store/local/batches.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

static void start_next(struct local_batches *batches);

static void finish(struct local_batches *batches, struct store_batch *batch,
                   struct store_event *event) {
    if (batches->running == batch) {
        batches->running = NULL;
    }
    store_status_batch(batches->setup->status, batch, event);
    batch_queue_finish(&batches->queue, batch, event);
}

static void on_work(uv_work_t *work) {
    struct local_batches *batches = work->data;
    small_record_run(batches->directory, &batches->job);
}

static void on_work_done(uv_work_t *work, int status) {
    struct local_batches *batches = work->data;
    if (batches->running != NULL) {
        assert(status == 0);
        store_batch_set_results(batches->running, batches->job.records);
        finish(batches, batches->running, &batches->job.event);
    }
    free(batches->job.records);
    batches->job.records = NULL;
    start_next(batches);
    handles_remove(batches->handles);
}

static void start_next(struct local_batches *batches) {
    struct store_batch *batch = batch_queue_first(&batches->queue);
    if (batch == NULL || batches->job.records != NULL) {
        return;
    }
    batches->running = batch;
    batches->job =
        (struct small_record_job){.records = store_batch_copy(batch),
                                  .count = batch->count,
                                  .trial = batch->trial,
                                  .durable = !store_batch_is_advice(batch),
                                  .election = batches->setup->elections[batch->election],
                                  .lock_until_ns = batch->called.boot_ns + batch->timeout_ns / 2};
    handles_add(batches->handles);
    int status = uv_queue_work(batches->setup->loop, &batches->work, on_work, on_work_done);
    assert(status == 0);
}

static void on_expired(void *context, struct store_batch *batch) {
    struct local_batches *batches = context;
    struct store_event event = {
        .reply = {.reason = REASON_STORE_UNREACHABLE, .sent = batch->called}};
    snprintf(event.text, sizeof event.text,
             "no response from the disk within %" PRId64 " ms: %.100s",
             batch->timeout_ns / NS_PER_MS, batches->directory->folder);
    if (batches->running == batch) {
        (void)uv_cancel((uv_req_t *)&batches->work); /* no effect if it has started */
    }
    finish(batches, batch, &event);
}

void local_batches_init(struct local_batches *batches, const struct store_setup *setup,
                        const struct directory *directory, struct open_handles *handles) {
    *batches = (struct local_batches){.setup = setup, .directory = directory, .handles = handles};
    batches->work.data = batches;
    batch_queue_init(&batches->queue, setup->loop, handles, on_expired, batches);
}

void local_batches_submit(struct local_batches *batches, struct store_batch *batch) {
    assert(batch->election < batches->setup->election_count && !batches->handles->closing);
    batch_queue_add(&batches->queue, batch);
    start_next(batches);
}

void local_batches_close(struct local_batches *batches) {
    if (batches->running != NULL) {
        (void)uv_cancel((uv_req_t *)&batches->work);
        batches->running = NULL;
    }
    batch_queue_close(&batches->queue);
}
