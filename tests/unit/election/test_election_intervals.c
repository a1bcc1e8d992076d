#include "driver.h"

/* How requests of many elections and many candidates are spread over time. */

/* Elections that start to lead at the same time spread their renewals evenly, and each keeps its
 * slot. No renewal comes later than a third of the ttl after the last one. */
static void renewals_are_spread_evenly(void **) {
    enum { ELECTIONS = 640, SLOTS = 64 };
    int slots[SLOTS] = {};
    for (uint64_t i = 0; i < ELECTIONS; i++) {
        struct driver driver;
        driver_config(&driver);
        driver.first_index = i;
        driver_lead(&driver);
        int64_t start_ns = driver.sent.boot_ns;
        int64_t sent_ns = start_ns;
        for (int round = 0; round < 4; round++) {
            driver_sleep_to_op(&driver);
            assert_int_equal(driver.op, OP_RENEW);
            int64_t after_ns = driver.sent.boot_ns - sent_ns;
            assert_in_range(after_ns, 1, 10 * S / 3);
            if (round > 0) {
                assert_in_range(after_ns, 10 * S / 3 - 1 * MS, 10 * S / 3);
            }
            sent_ns = driver.sent.boot_ns;
            driver_yes(&driver);
        }
        slots[(sent_ns - start_ns) % (10 * S / 3) * SLOTS / (10 * S / 3)]++;
    }
    for (int i = 0; i < SLOTS; i++) {
        assert_in_range(slots[i], 1, 2 * ELECTIONS / SLOTS);
    }
}

/* For stores that combine requests. */
static void one_pace_sends_all_renewals_together(void **) {
    int64_t moment_ns = 0;
    for (uint64_t i = 0; i < 64; i++) {
        struct driver driver;
        driver_config(&driver);
        driver.config.one_pace = true;
        driver.first_index = i;
        driver_lead(&driver);
        driver_sleep_to_op(&driver);
        assert_true(i == 0 || driver.sent.boot_ns == moment_ns);
        moment_ns = driver.sent.boot_ns;
    }
}

/* After an outage, when all get their replies at once, each election returns to its slot. */
static void renewals_are_spread_again_after_an_outage(void **) {
    int64_t moments_ns[2];
    for (int outage = 0; outage < 2; outage++) {
        struct driver driver;
        driver_config(&driver);
        driver.first_index = 23;
        driver_lead(&driver);
        int64_t start_ns = driver.sent.boot_ns;
        driver_sleep_to_op(&driver);
        for (int i = 0; i < 5 * outage; i++) {
            driver_unsure(&driver);
            driver_sleep_to_op(&driver);
        }
        for (int i = 0; i < 2; i++) {
            driver_yes(&driver);
            driver_sleep_to_op(&driver);
        }
        moments_ns[outage] = (driver.sent.boot_ns - start_ns) % (10 * S / 3);
    }
    assert_in_range(moments_ns[1], moments_ns[0] - 1 * MS, moments_ns[0] + 1 * MS);
}

/* So a hundred followers send at most a hundred requests per third of the ttl. */
static void follower_polls_once_per_third_of_the_ttl(void **) {
    struct driver driver;
    driver_config(&driver);
    driver.first_index = 17;
    driver_follow(&driver, 9 * S);
    int64_t start_ns = driver.now.boot_ns;
    int requests = 0;
    while (driver.now.boot_ns < start_ns + 100 * S) {
        driver_sleep_to_op(&driver);
        driver_pass(&driver, 1 * MS);
        struct store_reply reply = reply_held(&driver, "pod-b");
        reply.expires_in_ns = 9 * S; /* renewed by its leader */
        driver_answer(&driver, reply);
        requests++;
    }
    assert_in_range(requests, 30, 31);
}

static void renewal_waits_until_the_lease_ends(void **) {
    for (int step_down = 0; step_down < 2; step_down++) {
        struct driver driver;
        driver_config(&driver);
        driver.config.step_down = step_down;
        driver_lead(&driver);
        int64_t deadline_ns = driver.sent.boot_ns + 8 * S;
        driver_sleep_to_op(&driver);
        assert_int_equal(driver.request.patience_ns, 10 * S / 6);
        assert_int_equal(driver.request.timeout_ns,
                         step_down ? 10 * S / 6 : deadline_ns - driver.sent.boot_ns);
    }
}

static void slow_store_gets_earlier_renewals(void **) {
    struct driver driver;
    driver_config(&driver);
    driver_lead(&driver);
    driver_sleep_to_op(&driver);
    int64_t sent_ns = driver.sent.boot_ns;
    driver_pass(&driver, 2 * S);
    assert_int_equal(driver_yes(&driver).wake_ns, sent_ns + 2500 * MS);
}

/* Returns the sleep after a poll that takes this long. */
static int64_t poll_slowly(struct driver *driver, int64_t took_ns, int64_t expires_in_ns) {
    driver_pass(driver, took_ns);
    struct store_reply reply = reply_held(driver, "pod-b");
    reply.expires_in_ns = expires_in_ns;
    int64_t sleep_ns = driver_answer(driver, reply).wake_ns - driver->now.boot_ns;
    if (driver->op != OP_NONE) {
        return 0;
    }
    driver_sleep_to_op(driver);
    return sleep_ns;
}

static void followers_of_a_busy_store_poll_rarely(void **) {
    struct driver driver;
    driver_config(&driver);
    driver.config.takes_once = true;
    driver_start(&driver);
    assert_in_range(poll_slowly(&driver, MS, 9 * S), 1, 10 * S / 3);
    assert_in_range(poll_slowly(&driver, S, 9 * S), 1, 10 * S / 3); /* perhaps only a pause */
    assert_in_range(poll_slowly(&driver, S, 9 * S), 5 * S, 6 * S);
    /* Not later than the expiry asks for, and not ahead of those who can lead at once. */
    assert_in_range(poll_slowly(&driver, S, 4900 * MS), 5900 * MS, 5910 * MS);
    /* The next reply must come within a ttl. */
    assert_int_equal(poll_slowly(&driver, 4 * S, 9 * S), 0);
    assert_in_range(poll_slowly(&driver, 4 * S, 9 * S), 1, 10 * S / 3);
}

/* Redis' vote misses a sidecar after 4.5 s. */
static void polls_that_may_be_votes_are_not_rare(void **) {
    struct driver driver;
    driver_config(&driver);
    driver.config.takes_once = true;
    driver_start(&driver);
    for (int i = 0; i < 6; i++) {
        driver_pass(&driver, i < 3 ? S : 2 * S);
        struct store_reply reply = reply_held(&driver, "pod-b");
        reply.expires_in_ns = 9 * S;
        reply.safety = FAILOVER_ASYNCHRONOUS;
        assert_in_range(driver_answer(&driver, reply).wake_ns - driver.sent.boot_ns, 1, 3700 * MS);
        driver_sleep_to_op(&driver);
    }
}

static void follower_backs_off_after_two_slow_polls(void **) {
    struct driver driver;
    driver_config(&driver);
    driver.config.poll_ns = 250 * MS;
    driver_start(&driver);
    for (int i = 0; i < 2; i++) {
        assert_in_range(poll_slowly(&driver, 2 * S, -1), 1, 250 * MS);
        assert_in_range(poll_slowly(&driver, 2 * S, -1), 2500 * MS, 10 * S / 3);
        assert_in_range(poll_slowly(&driver, 2 * S, -1), 2500 * MS, 10 * S / 3);
        assert_in_range(poll_slowly(&driver, MS, -1), 1, 250 * MS);
    }
    driver_pass(&driver, 2 * S);
    struct store_reply in_crowd = reply_held(&driver, "pod-b");
    in_crowd.expires_in_ns = -1;
    in_crowd.poll_ns = 300 * MS;
    in_crowd.safety = FAILOVER_ASYNCHRONOUS; /* PostgreSQL has no vote */
    assert_in_range(driver_answer(&driver, in_crowd).wake_ns - driver.now.boot_ns, 2500 * MS,
                    10 * S / 3);
}

/* Returns the pause before the next request. */
static int64_t report_overload(struct driver *driver) {
    struct store_reply reply = reply_unsure(driver);
    int64_t now_ns = driver->now.boot_ns;
    reply.overloaded = true;
    driver_answer(driver, reply);
    driver_sleep_to_op(driver);
    return driver->sent.boot_ns - now_ns;
}

static void only_followers_back_off_from_an_overload(void **) {
    struct driver driver;
    driver_config(&driver);
    driver_start(&driver);
    assert_in_range(report_overload(&driver), 10 * S / 6, 10 * S / 3);
    report_overload(&driver);
    for (int i = 0; i < 5; i++) {
        assert_in_range(report_overload(&driver), 5 * S, 10 * S);
    }
    driver_config(&driver);
    driver_lead(&driver);
    driver_sleep_to_op(&driver);
    assert_in_range(report_overload(&driver), 1, 20 * MS);
}

static void resigned_leader_leaves_a_busy_store_to_the_others(void **) {
    for (int busy = 0; busy < 2; busy++) {
        struct driver driver;
        driver_config(&driver);
        driver_lead(&driver);
        driver_event(&driver, EVENT_RESIGN);
        assert_int_equal(driver.op, OP_RELEASE);
        driver_pass(&driver, busy * S);
        driver_yes(&driver);
        assert_int_equal((driver.last.wake_ns - driver.now.boot_ns) / S, busy * 6);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(renewals_are_spread_evenly),
        cmocka_unit_test(one_pace_sends_all_renewals_together),
        cmocka_unit_test(renewals_are_spread_again_after_an_outage),
        cmocka_unit_test(follower_polls_once_per_third_of_the_ttl),
        cmocka_unit_test(renewal_waits_until_the_lease_ends),
        cmocka_unit_test(slow_store_gets_earlier_renewals),
        cmocka_unit_test(followers_of_a_busy_store_poll_rarely),
        cmocka_unit_test(polls_that_may_be_votes_are_not_rare),
        cmocka_unit_test(follower_backs_off_after_two_slow_polls),
        cmocka_unit_test(only_followers_back_off_from_an_overload),
        cmocka_unit_test(resigned_leader_leaves_a_busy_store_to_the_others),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
