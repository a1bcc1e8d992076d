#include "store/local/worker.h"

#include "base/text.h"

#include <inttypes.h>
#include <stdio.h>

static void run_next(struct local_worker *worker);

static void on_work(uv_work_t *work) {
    struct local_worker *worker = work->data;
    worker->ops->run(worker);
}

static void on_work_done(uv_work_t *work, int status) {
    struct local_worker *worker = work->data;
    struct store_call *call = worker->running;
    assert(status == 0 || call == nullptr);
    worker->running = nullptr;
    worker->ops->finish(worker, call);
    worker->busy = false;
    run_next(worker);
    handles_remove(&worker->store->handles);
}

static void run_next(struct local_worker *worker) {
    struct store_call *call = store_call_first(&worker->queue);
    if (call == nullptr || worker->busy) {
        return;
    }
    worker->busy = true;
    worker->running = call;
    worker->ops->prepare(worker, call);
    worker->work.data = worker;
    handles_add(&worker->store->handles);
    int status = uv_queue_work(worker->store->setup.loop, &worker->work, on_work, on_work_done);
    assert(status == 0);
}

void local_worker_abandon(struct local_worker *worker) {
    if (worker->running != nullptr) {
        worker->running = nullptr;
        uv_cancel((uv_req_t *)&worker->work);
    }
}

static void expire(struct store_call *call) {
    struct local_worker *worker = call->context;
    struct store_event event = {
        .reply = {.reason = REASON_STORE_UNREACHABLE, .sent = call->called}};
    text_format(event.text, sizeof event.text,
                "no response from the disk within %" PRId64 " ms: %s",
                call->request.timeout_ns / NS_PER_MS, worker->directory->folder);
    if (worker->running == call) {
        local_worker_abandon(worker);
    }
    (void)store_complete(call, &event);
}

void local_worker_start(struct local_worker *worker, struct store_call *call) {
    call->context = worker;
    call->expire = expire;
    store_call_enqueue(call, &worker->queue);
    run_next(worker);
}
