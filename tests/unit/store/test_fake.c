/* The faults that the fake store can simulate. The contract suite tests the rest. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/clock.h"
#include "kit/fake_store.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define TTL_NS (10 * NS_PER_S)

struct fixture {
    uv_loop_t loop;
    struct fake_server *server;
    struct store_setup setup;
    struct store_status status;
    struct store *store;
    struct store_event event;
    unsigned answers, lost_count;
    int64_t timeout_ns; /* of the next requests */
};

static void on_event(void *context, const struct store_event *event) {
    struct fixture *fixture = context;
    if (event->type == STORE_LOST) {
        fixture->lost_count++;
    } else if (event->type != STORE_WAKE) {
        fixture->event = *event;
        fixture->answers++;
    }
}

static void on_closed(void *context) {
    struct fixture *fixture = context;
    fixture->store = NULL;
}

static int setup(void **state) {
    static const char *const names[] = {"a", "b"};
    struct fixture *fixture = calloc(1, sizeof *fixture);
    struct error error = {""};
    assert_non_null(fixture);
    assert_int_equal(uv_loop_init(&fixture->loop), 0);
    fixture->server = fake_server_create("fixture");
    fixture->timeout_ns = 100 * NS_PER_MS;
    fixture->setup = (struct store_setup){.loop = &fixture->loop,
                                          .access.url = "fake:fixture",
                                          .namespace_ = "ns",
                                          .identity = "one",
                                          .elections = names,
                                          .election_count = 2,
                                          .ttl_ns = TTL_NS,
                                          .status = &fixture->status,
                                          .on_event = on_event,
                                          .context = fixture};
    fixture->store = fake_store_type.open(&fixture->setup, &error);
    assert_non_null(fixture->store);
    *state = fixture;
    return 0;
}

static int teardown(void **state) {
    struct fixture *fixture = *state;
    store_close(fixture->store, on_closed, fixture);
    uv_run(&fixture->loop, UV_RUN_DEFAULT);
    assert_null(fixture->store);
    assert_int_equal(uv_loop_close(&fixture->loop), 0);
    fake_server_destroy(fixture->server);
    free(fixture);
    return 0;
}

static const struct store_reply *acquire(struct fixture *fixture, unsigned char nonce) {
    struct store_request request = {.op = OP_ACQUIRE,
                                    .nonce = {nonce},
                                    .take = true,
                                    .wait_ns = TTL_NS,
                                    .timeout_ns = fixture->timeout_ns};
    unsigned before = fixture->answers;
    request.done = on_event;
    request.context = fixture;
    store_submit(fixture->store, &request);
    while (fixture->answers == before) {
        uv_run(&fixture->loop, UV_RUN_ONCE);
    }
    return &fixture->event.reply;
}

static void lost_request_changes_nothing(void **state) {
    struct fixture *fixture = *state;
    fixture->server->fault = FAKE_LOSE_REQUEST;
    fixture->server->fault_count = 1;
    assert_int_equal(acquire(fixture, 1)->outcome, OUTCOME_UNSURE);
    assert_int_equal(fixture->event.reply.reason, REASON_STORE_UNREACHABLE);
    assert_false(fake_server_lock(fixture->server, "ns", "a")->held);
    assert_int_equal(acquire(fixture, 2)->outcome, OUTCOME_YES);
}

static void lost_reply_still_changes_the_lock(void **state) {
    struct fixture *fixture = *state;
    fixture->server->fault = FAKE_LOSE_REPLY;
    fixture->server->fault_count = 1;
    assert_int_equal(acquire(fixture, 1)->outcome, OUTCOME_UNSURE);
    assert_true(fake_server_lock(fixture->server, "ns", "a")->held);
    assert_int_equal(acquire(fixture, 2)->outcome, OUTCOME_NO);
    assert_int_equal(acquire(fixture, 1)->outcome, OUTCOME_YES);
}

static void refusal_is_immediate(void **state) {
    struct fixture *fixture = *state;
    fixture->server->fault = FAKE_REFUSE;
    fixture->server->fault_count = UINT_MAX;
    for (int i = 0; i < 3; i++) {
        assert_int_equal(acquire(fixture, 1)->outcome, OUTCOME_UNSURE);
        assert_int_equal(fixture->event.reply.reason, REASON_STORE_REFUSED);
    }
    fixture->server->fault = FAKE_FINE;
    assert_int_equal(acquire(fixture, 1)->outcome, OUTCOME_YES);
}

static void delays_apply_and_late_requests_are_executed(void **state) {
    struct fixture *fixture = *state;
    fixture->server->request_delay_ns = 20 * NS_PER_MS;
    fixture->server->reply_delay_ns = 30 * NS_PER_MS;
    fixture->timeout_ns = 5 * NS_PER_S;
    int64_t start_ns = clock_now().boot_ns;
    assert_int_equal(acquire(fixture, 1)->outcome, OUTCOME_YES);
    assert_true(clock_now().boot_ns - start_ns >= 48 * NS_PER_MS);
    assert_true(clock_now().boot_ns - fixture->event.reply.sent.boot_ns >= 48 * NS_PER_MS);

    fake_server_forget(fixture->server);
    fixture->timeout_ns = 100 * NS_PER_MS;
    fixture->server->request_delay_ns = 200 * NS_PER_MS; /* twice the timeout */
    unsigned arrived = fixture->server->requests;
    start_ns = clock_now().boot_ns;
    assert_int_equal(acquire(fixture, 2)->outcome, OUTCOME_UNSURE);
    assert_true(!fake_server_lock(fixture->server, "ns", "a")->held ||
                clock_now().boot_ns - start_ns >= 198 * NS_PER_MS);
    while (fixture->server->requests == arrived) {
        uv_run(&fixture->loop, UV_RUN_ONCE);
    }
    assert_true(fake_server_lock(fixture->server, "ns", "a")->held);
    assert_int_equal(fixture->answers, 2);
}

static void priors_follow_the_record(void **state) {
    struct fixture *fixture = *state;
    struct fake_lock *lock = fake_server_lock(fixture->server, "ns", "a");
    assert_int_equal(acquire(fixture, 1)->doubt, DOUBT_NO_RECORD);
    int64_t end_us = lock->end_us;
    assert_true(end_us >= fixture->event.reply.server_now_us + INT64_C(9000000));

    lock->held = false;
    assert_int_equal(acquire(fixture, 2)->prior, PRIOR_END);
    assert_true(fixture->event.reply.prior_end_us == end_us);
    assert_int_equal(acquire(fixture, 2)->prior, PRIOR_NONE); /* the retry */

    lock->held = false;
    snprintf(fixture->server->id, sizeof fixture->server->id, "run-2:fixture");
    assert_int_equal(acquire(fixture, 3)->doubt, DOUBT_OTHER_SERVER);
}

static void clock_and_warnings_come_from_the_server(void **state) {
    struct fixture *fixture = *state;
    fixture->server->clock_offset_us = INT64_C(3600000000);
    fixture->server->warnings = WARNING_EVICTION_POLICY;
    const struct store_reply *reply = acquire(fixture, 1);
    int64_t ahead_us = reply->server_now_us - clock_now().real_ns / NS_PER_US;
    assert_true(ahead_us > INT64_C(3590000000) && ahead_us < INT64_C(3610000000));
    assert_int_equal(reply->warnings, WARNING_EVICTION_POLICY);
    assert_string_equal(reply->server, fixture->server->id);
    assert_true(reply->token >= (uint64_t)(reply->server_now_us / 1000));
}

static void lost_locks_are_reported(void **state) {
    struct fixture *fixture = *state;
    acquire(fixture, 1);
    fake_server_lose(fixture->server, "ns", "a");
    assert_int_equal(fixture->lost_count, 0);
    while (fixture->lost_count == 0) {
        uv_run(&fixture->loop, UV_RUN_ONCE);
    }
    assert_int_equal(fixture->lost_count, 1);
}

static void unknown_server_is_an_error(void **state) {
    struct fixture *fixture = *state;
    struct store_setup other = fixture->setup;
    struct error error = {""};
    other.access.url = "fake:nowhere";
    assert_null(fake_store_type.open(&other, &error));
    assert_string_not_equal(error.text, "");
    struct store_url parsed;
    assert_false(fake_store_type.parse("fake:", &parsed, &error));
}

int main(void) {
#define FIXTURE_TEST(function) cmocka_unit_test_setup_teardown((function), setup, teardown)
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(lost_request_changes_nothing),
        FIXTURE_TEST(lost_reply_still_changes_the_lock),
        FIXTURE_TEST(refusal_is_immediate),
        FIXTURE_TEST(delays_apply_and_late_requests_are_executed),
        FIXTURE_TEST(priors_follow_the_record),
        FIXTURE_TEST(clock_and_warnings_come_from_the_server),
        FIXTURE_TEST(lost_locks_are_reported),
        FIXTURE_TEST(unknown_server_is_an_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
