#ifndef GAVEL_TESTS_UNIT_STORE_LOCAL_FIXTURE_H
#define GAVEL_TESTS_UNIT_STORE_LOCAL_FIXTURE_H

#include "local_kit.h"

#include "base/clock.h"

#include <string.h>

constexpr int64_t WAIT_MS = 10000; /* for events that must arrive */
constexpr int TICK_MS = 10;

static uv_mutex_t mutex; /* for variables that the thread pool changes too */

static inline unsigned read_count(const unsigned *count) {
    uv_mutex_lock(&mutex);
    unsigned value = *count;
    uv_mutex_unlock(&mutex);
    return value;
}

/* A local store with elections "a" and "b", its loop, and the events that it has sent. */
struct fixture {
    uv_loop_t loop;
    struct store_setup setup;
    struct store_status status;
    struct store *store;
    unsigned answers;
    struct store_event answer; /* the last */
    unsigned wakes[2];
    bool clean; /* of the last WAKE */
    bool closed;
};

static inline void on_event(void *context, const struct store_event *event) {
    struct fixture *fixture = context;
    if (event->type == STORE_WAKE) {
        fixture->wakes[event->election]++;
        fixture->clean = event->clean;
    } else {
        fixture->answers++;
        fixture->answer = *event;
    }
}

static inline void on_closed(void *context) {
    struct fixture *fixture = context;
    fixture->closed = true;
}

static inline void fixture_open(struct fixture *fixture, const struct local_kit *kit) {
    static const char *const names[] = {"a", "b"};
    struct error error = {""};
    memset(fixture, 0, sizeof *fixture);
    assert_int_equal(uv_loop_init(&fixture->loop), 0);
    fixture->setup = (struct store_setup){.loop = &fixture->loop,
                                          .access.url = kit->url,
                                          .namespace_ = "default",
                                          .identity = "three",
                                          .elections = names,
                                          .election_count = 2,
                                          .ttl_ns = KIT_TTL_NS,
                                          .status = &fixture->status,
                                          .on_event = on_event,
                                          .context = fixture};
    fixture->store = local_store_type.open(&fixture->setup, &error);
    assert_non_null(fixture->store);
}

static inline void fixture_close(struct fixture *fixture) {
    store_close(fixture->store, on_closed, fixture);
    uv_run(&fixture->loop, UV_RUN_DEFAULT);
    assert_true(fixture->closed);
    assert_int_equal(uv_loop_close(&fixture->loop), 0);
}

static inline void on_tick(uv_timer_t *timer) {
    *(int64_t *)timer->data -= TICK_MS;
}

/* Runs the loop until the count is reached or the time is over. False if it is not reached. The
 * time is counted in ticks, so a stall of this process doesn't use it up. */
static inline bool fixture_run(struct fixture *fixture, int64_t time_ms, const unsigned *count,
                               unsigned min) {
    uv_timer_t timer;
    uv_timer_init(&fixture->loop, &timer);
    timer.data = &time_ms;
    uv_update_time(&fixture->loop);
    uv_timer_start(&timer, on_tick, TICK_MS, TICK_MS);
    while (time_ms > 0 && !(count != nullptr && read_count(count) >= min)) {
        uv_run(&fixture->loop, UV_RUN_ONCE);
    }
    uv_close((uv_handle_t *)&timer, nullptr);
    uv_run(&fixture->loop, UV_RUN_NOWAIT);
    return count != nullptr && read_count(count) >= min;
}

static inline void expect_no_wake(struct fixture *fixture, int64_t time_ms) {
    fixture->wakes[0] = fixture->wakes[1] = 0;
    fixture_run(fixture, time_ms, nullptr, 0);
    assert_int_equal(fixture->wakes[0], 0);
    assert_int_equal(fixture->wakes[1], 0);
}

static inline void expect_wake(struct fixture *fixture, int64_t within_ms, bool clean) {
    if (!fixture_run(fixture, within_ms, &fixture->wakes[0], 1)) {
        fail_msg("no WAKE within %d ms", (int)within_ms);
    }
    assert_int_equal(fixture->clean, clean);
}

static inline enum outcome fixture_do(struct fixture *fixture, enum store_op op, unsigned nonce,
                                      uint64_t clean_token) {
    struct store_request request = kit_request(nonce);
    unsigned min = fixture->answers + 1;
    request.clean = clean_token != 0;
    request.token = clean_token;
    request.timeout_ns = WAIT_MS * NS_PER_MS;
    request.op = op;
    request.done = on_event;
    request.context = fixture;
    store_submit(fixture->store, &request);
    assert_true(fixture_run(fixture, WAIT_MS, &fixture->answers, min));
    return fixture->answer.reply.outcome;
}

#endif
