#include "store/redlock/work.h"

#include "base/clock.h"
#include "base/random.h"
#include "store/redis/locks_records/cell_script.h"
#include "store/redlock/merge.h"
#include "store/redlock/registers.h"
#include "store/redlock/votes.h"

static void arm(struct redlock_work *work) {
    if (!work->fan.closed) {
        timer_start(&work->timer, fan_due_ns(&work->fan));
    }
}

static void on_timer(struct timer *timer) {
    struct redlock_work *work = timer->context;
    fan_tick(&work->fan, clock_now().boot_ns);
    arm(work);
}

static void on_reply(struct fan_request *request, const struct store_event *event) {
    struct redlock_work *work = request->fan->context;
    if (!request->is_batch && work->on_lock_reply != nullptr) {
        work->on_lock_reply(work->store, request, event);
    }
    fan_reply(request, event, clock_now().boot_ns);
    arm(work);
}

static void on_step_done(struct lock_step *step, const struct store_event *event) {
    on_reply(step->context, event);
}

static void on_batch_done(struct store_batch *batch, const struct store_event *event) {
    on_reply(batch->context, event);
}

static void send_request(void *context, struct fan_request *request) {
    const struct redlock_work *work = context;
    if (request->is_batch) {
        request->records.batch.done = on_batch_done;
        request->records.batch.context = request;
        store_submit_batch(work->nodes[request->node], &request->records.batch);
    } else {
        request->locks.step.done = on_step_done;
        request->locks.step.renewed = nullptr;
        request->locks.step.context = request;
        store_submit_lock_step(work->nodes[request->node], &request->locks.step);
    }
}

static void on_task_done(void *call, struct store_event *event) {
    (void)store_complete(call, event);
}

void redlock_work_start(struct redlock_work *work, struct store_call *call) {
    assert(call->lane == LANE_WORK);
    struct fan_caller caller = {.called = call->called, .done = on_task_done, .context = call};
    if (call->kind == CALL_RECORDS) {
        char key[REDIS_NAME_SIZE];
        redis_cells_key(&work->store->setup, call->batch->election, key);
        registers_start(&work->fan, call->batch, key, &caller);
    } else if (call->step->listing) {
        merge_start_listing(&work->fan, call->step, &caller);
    } else {
        votes_start(&work->voters, call->step, &caller);
    }
    arm(work);
}

void redlock_work_init(struct redlock_work *work, struct store *store,
                       const struct redlock_list *list) {
    const struct store_setup *setup = &store->setup;
    *work = (struct redlock_work){
        .store = store,
        .fan = {.list = list, .send = send_request, .context = work},
        .voters = {.fan = &work->fan, .on_turn = setup->on_lock_turn, .context = setup->context}};
    random_bytes(&work->fan.random, sizeof work->fan.random);
    timer_init(&work->timer, setup->loop, &store->handles, on_timer, work);
    work->timer.input_first = true;
}

void redlock_work_close(struct redlock_work *work) {
    work->fan.closed = true;
    timer_close(&work->timer);
}

void redlock_work_finish(struct redlock_work *work) {
    fan_finish(&work->fan);
    voters_finish(&work->voters);
}
