#include "store/redlock/driver.h"

#include "base/clock.h"
#include "base/random.h"
#include "store/redis/locks_records/cell_script.h"
#include "store/redlock/jobs/caspaxos.h"
#include "store/redlock/locks/lock_txn.h"
#include "store/redlock/locks/merge.h"

static void arm(struct redlock_driver *driver) {
    if (!driver->fanout.closed) {
        timer_start(&driver->timer, fanout_due_ns(&driver->fanout));
    }
}

static void on_timer(struct timer *timer) {
    struct redlock_driver *driver = timer->context;
    fanout_tick(&driver->fanout, clock_now().boot_ns);
    arm(driver);
}

static void on_reply(struct fanout_request *request, const struct store_event *event) {
    struct redlock_driver *driver = request->fanout->context;
    if (!request->is_batch && driver->on_lock_reply != nullptr) {
        driver->on_lock_reply(driver->store, request, event);
    }
    fanout_reply(request, event, clock_now().boot_ns);
    arm(driver);
}

static void on_step_done(struct lock_step *step, const struct store_event *event) {
    on_reply(step->context, event);
}

static void on_batch_done(struct store_batch *batch, const struct store_event *event) {
    on_reply(batch->context, event);
}

static void send_request(void *context, struct fanout_request *request) {
    const struct redlock_driver *driver = context;
    if (request->is_batch) {
        request->records.batch.done = on_batch_done;
        request->records.batch.context = request;
        store_submit_batch(driver->nodes[request->node], &request->records.batch);
    } else {
        request->locks.step.done = on_step_done;
        request->locks.step.renewed = nullptr;
        request->locks.step.context = request;
        store_submit_lock_step(driver->nodes[request->node], &request->locks.step);
    }
}

static void on_task_done(void *call, struct store_event *event) {
    (void)store_complete(call, event);
}

void redlock_driver_start(struct redlock_driver *driver, struct store_call *call) {
    assert(call->lane == LANE_WORK);
    struct fanout_caller caller = {.called = call->called, .done = on_task_done, .context = call};
    if (call->kind == CALL_RECORDS) {
        char key[REDIS_NAME_SIZE];
        redis_cells_key(&driver->store->setup, call->batch->election, key);
        caspaxos_start(&driver->fanout, call->batch, key, &caller);
    } else if (call->step->listing) {
        merge_start_listing(&driver->fanout, call->step, &caller);
    } else {
        lock_txn_start(&driver->replication, call->step, &caller);
    }
    arm(driver);
}

void redlock_driver_init(struct redlock_driver *driver, struct store *store,
                         const struct redlock_node_list *list) {
    const struct store_setup *setup = &store->setup;
    *driver = (struct redlock_driver){
        .store = store,
        .fanout = {.list = list, .send = send_request, .context = driver},
        .replication = {
            .fanout = &driver->fanout, .on_turn = setup->on_lock_turn, .context = setup->context}};
    random_bytes(&driver->fanout.random, sizeof driver->fanout.random);
    timer_init(&driver->timer, setup->loop, &store->handles, on_timer, driver);
    driver->timer.input_first = true;
}

void redlock_driver_close(struct redlock_driver *driver) {
    driver->fanout.closed = true;
    timer_close(&driver->timer);
}

void redlock_driver_finish(struct redlock_driver *driver) {
    fanout_finish(&driver->fanout);
    replication_finish(&driver->replication);
}
