/* The shorter waits of election/shortcuts.c, one condition at a time. */
#include "driver.h"

#include <string.h>

constexpr int64_t W = 10 * S;

static struct driver pod;
static struct lock_row row; /* on the server */

static void start(void) {
    driver_config(&pod);
    pod.config.session_lock = true;
    pod.config.poll_ns = 250 * MS;
    row = (struct lock_row){.token = 1, .nonce = {1}, .revision = 1};
    driver_start(&pod);
}

static void await_request(void) {
    if (pod.op == OP_NONE) {
        driver_sleep_to_op(&pod);
    }
}

static void answer(struct store_reply reply) {
    reply.server_now_us = 0;
    reply.expires_in_ns = -1;
    reply.row = row;
    if (reply.outcome == OUTCOME_NO) {
        reply.token = row.token;
    }
    driver_pass(&pod, MS);
    driver_answer(&pod, reply);
}

static void show_free(void) {
    await_request();
    assert_false(pod.request.take);
    answer(reply_no(&pod));
}

static void show_held(int64_t activity) {
    await_request();
    struct store_reply reply = reply_held(&pod, "pod-b");
    reply.activity = pod.request.watch ? activity : 0;
    answer(reply);
}

static void show_held_for(int64_t activity, int64_t time_ns) {
    for (int64_t end_ns = pod.now.boot_ns + time_ns; pod.now.boot_ns < end_ns;) {
        show_held(activity);
    }
}

/* Shows a free lock until the candidate takes it. Returns for how many whole seconds. */
static int64_t holds_back_s(void) {
    await_request();
    int64_t from_ns = pod.now.boot_ns;
    while (!pod.request.take) {
        assert_true(pod.now.boot_ns - from_ns < 3 * W);
        show_free();
        await_request();
    }
    return (pod.now.boot_ns - from_ns) / S;
}

static struct store_reply written(enum prior_doubt doubt) {
    struct store_reply reply = reply_yes(&pod, doubt == DOUBT_NONE ? PRIOR_CLEAN : PRIOR_NONE);
    reply.doubt = doubt;
    reply.wrote = reply.sent;
    return reply;
}

/* Returns how long the grant waits. */
static int64_t mint(enum prior_doubt doubt) {
    answer(written(doubt));
    assert_state(&pod, STATE_PENDING);
    return pod.election.view.wait_until_ns - pod.now.boot_ns;
}

static void lead(void) {
    start();
    row.clean = true;
    assert_int_equal(holds_back_s(), 0);
    answer(written(DOUBT_NONE));
    assert_state(&pod, STATE_LEADER);
    row = (struct lock_row){.token = pod.election.view.token, .revision = 2};
    memcpy(row.nonce, pod.election.grant.nonce, NONCE_BYTES);
}

static void lose_connection(bool terminated) {
    struct election_event event = {.type = EVENT_LOST};
    event.reply.outcome = OUTCOME_NO;
    event.reply.terminated = terminated;
    driver_step(&pod, event);
    assert_false(driver_read(&pod).leader);
}

static void comeback_waits_for_the_last_yes_and_a_new_token(void **) {
    lead();
    struct answer last = driver_read(&pod);
    lose_connection(false);
    assert_int_equal(holds_back_s(), 0);
    mint(DOUBT_UNCLEAN);
    assert_int_equal(pod.election.view.wait_until_ns, last.deadline_ns);
    assert_int_equal(pod.election.view.why_wait, DOUBT_COMEBACK);
    while (pod.election.view.state == STATE_PENDING) {
        await_request();
        answer(written(DOUBT_UNCLEAN));
    }
    assert_in_range(pod.now.boot_ns, last.deadline_ns, last.deadline_ns + 10 * MS);
    assert_true(driver_read(&pod).token > last.token);
}

static void begin_comeback(void) {
    lead();
    driver_pass(&pod, 3 * S);
    lose_connection(false);
    assert_int_equal(holds_back_s(), 0);
    pod.server = SERVER_B; /* so that the free note does not count */
}

static void comeback_needs_the_old_lease_by_both_clocks(void **) {
    begin_comeback();
    assert_true(mint(DOUBT_OTHER_SERVER) <= 0);

    begin_comeback();
    pod.now.boot_ns += 5 * S;
    assert_int_equal(mint(DOUBT_OTHER_SERVER), W);

    begin_comeback();
    pod.now.real_ns += 5 * S;
    driver_tick(&pod);
    pod.now.real_ns -= 5 * S;
    assert_int_equal(mint(DOUBT_OTHER_SERVER), W);
}

static void comeback_must_replace_its_own_grant(void **) {
    begin_comeback();
    row.token--;
    assert_int_equal(mint(DOUBT_OTHER_SERVER), W);

    begin_comeback();
    row.nonce[0]++;
    assert_int_equal(mint(DOUBT_OTHER_SERVER), W);

    begin_comeback();
    assert_int_equal(mint(DOUBT_TOKEN_BEHIND), W);
}

static void grant_uses_up_the_notes(void **) {
    lead();
    pod.advice.alone = true; /* or it would spend a part of its wait holding back */
    driver_read(&pod);
    lose_connection(false);
    holds_back_s();
    mint(DOUBT_UNCLEAN);
    lose_connection(false); /* and the server has lost that mint */
    holds_back_s();
    assert_true(mint(DOUBT_UNCLEAN) > W - S);
}

static void comeback_waits_until_the_application_is_done(void **) {
    for (uint64_t wrong = 0; wrong <= 1; wrong++) {
        lead();
        driver_app(&pod, APP_ATTACHED, 0);
        lose_connection(false);
        show_free();
        driver_app(&pod, APP_DONE, row.token - wrong);
        assert_int_equal(holds_back_s() == 0, wrong == 0);
    }
}

static void no_comeback_after_a_resignation_or_a_pause(void **) {
    lead();
    lose_connection(false);
    driver_event(&pod, EVENT_RESIGN);
    driver_app(&pod, APP_ATTACHED, 0); /* so that it competes again at once */
    assert_int_equal(holds_back_s(), 7);

    lead();
    lose_connection(false);
    pod.advice.paused = true;
    driver_tick(&pod);
    pod.advice.paused = false;
    assert_int_equal(holds_back_s(), 7);
}

static void terminated_leader_goes_last_unless_the_server_has_restarted(void **) {
    lead();
    lose_connection(true);
    assert_int_equal(holds_back_s(), 9);

    lead();
    pod.advice.needed = true;
    pod.election.losses.lost_ns[0] = pod.election.losses.lost_ns[1] = pod.now.boot_ns;
    lose_connection(true);
    assert_int_equal(holds_back_s(), 9);

    lead();
    lose_connection(true);
    pod.server = SERVER_B;
    assert_int_equal(holds_back_s(), 0);
}

/* A blind take would succeed once the lock is free, and never notice that we were deposed. */
static void terminated_leader_keeps_looking_while_its_session_shows_the_lock(void **) {
    lead();
    lose_connection(true);
    show_held(1);
    assert_int_equal(holds_back_s(), 9);
}

static void fail_over(struct election_advice advice) {
    lead();
    lose_connection(false);
    driver_pass(&pod, W);
    pod.advice = advice;
    pod.server = SERVER_B;
    driver_tick(&pod);
}

static void on_a_new_server_a_fit_leader_has_a_head_start(void **) {
    fail_over((struct election_advice){.graces = 0});
    assert_int_equal(holds_back_s(), 5);

    fail_over((struct election_advice){.graces = 1});
    assert_int_equal(holds_back_s(), 8);

    fail_over((struct election_advice){.graces = 0});
    pod.election.losses.unreliable = true;
    assert_int_equal(holds_back_s(), 9);

    fail_over((struct election_advice){.paused = true});
    pod.advice.paused = false;
    assert_int_equal(holds_back_s(), 7);
}

static void announced_work_goes_first_once_and_waits(void **) {
    fail_over((struct election_advice){.working = true, .graces = GRACES_MAX});
    pod.election.losses.unreliable = true;
    assert_int_equal(holds_back_s(), 0);
    assert_in_range(mint(DOUBT_OTHER_SERVER), W - 10 * MS, W);
    row.token = pod.election.view.token;
    lose_connection(false);
    assert_int_equal(holds_back_s(), 9);

    fail_over((struct election_advice){.working = true});
    row.token++; /* another replica has had the lock since */
    row.late = false;
    assert_int_equal(holds_back_s(), 7);
}

static void adopt_row(void) {
    row.token = pod.election.view.token;
    memcpy(row.nonce, pod.election.grant.nonce, NONCE_BYTES);
}

/* Leads for a while, loses the connection, and gets the lock again. */
static void reset_after(int64_t time_ns) {
    for (int64_t end_ns = pod.now.boot_ns + time_ns; pod.now.boot_ns < end_ns;) {
        await_request();
        answer(written(DOUBT_UNCLEAN));
    }
    assert_true(driver_read(&pod).leader);
    adopt_row();
    lose_connection(false);
    assert_int_equal(holds_back_s(), 0);
    answer(written(DOUBT_UNCLEAN));
}

static void third_comeback_in_five_minutes_only_hands_over(void **) {
    lead();
    for (int i = 0; i < 3; i++) {
        reset_after(140 * S);
    }
    assert_state(&pod, STATE_FOLLOWER);
    await_request();
    assert_int_equal(pod.op, OP_RELEASE);
    assert_true(pod.request.clean);
    assert_true(pod.now.boot_ns >= pod.election.grant.yes_until_ns);
    answer(written(DOUBT_NONE));
    row = (struct lock_row){.token = pod.election.grant.seen_token, .clean = true};
    assert_int_equal(holds_back_s(), 2);
}

static void rare_losses_and_a_lone_replica_keep_the_comeback(void **) {
    lead();
    for (int i = 0; i < 5; i++) {
        reset_after(160 * S);
        assert_state(&pod, STATE_PENDING);
    }
    pod.advice.alone = true;
    for (int i = 0; i < 5; i++) {
        reset_after(W);
        assert_state(&pod, STATE_PENDING);
    }
}

static void wait_counts_from_the_reply_that_showed_the_lock_free(void **) {
    start();
    show_free();
    int64_t free_ns = pod.now.boot_ns;
    assert_reason(&pod, REASON_WAITING_FOR_OLD_LEASE);
    holds_back_s();
    assert_int_equal(pod.now.boot_ns, free_ns + 7 * S);
    struct store_reply reply = written(DOUBT_UNCLEAN);
    reply.longest_ttl_ns = 2 * W;
    answer(reply);
    assert_int_equal(pod.election.view.wait_until_ns, free_ns + 2 * W);
}

static void free_note_does_not_survive_a_reconnect(void **) {
    start();
    holds_back_s();
    row.connection++;
    assert_int_equal(mint(DOUBT_UNCLEAN), W);
}

static void no_courtesy_without_a_row_or_in_efficiency_mode(void **) {
    start();
    row = (struct lock_row){.token = 0};
    assert_int_equal(holds_back_s(), 0);
    assert_state(&pod, STATE_UNKNOWN);
    assert_int_equal(mint(DOUBT_UNCLEAN), W);

    driver_config(&pod);
    pod.config.session_lock = pod.config.efficiency = true;
    driver_start(&pod);
    assert_true(pod.request.take);
}

static void no_courtesy_if_the_row_has_lost_a_token(void **) {
    start();
    row.token++;
    show_held(1);
    row.token--;
    assert_int_equal(holds_back_s(), 0);
    assert_int_equal(mint(DOUBT_TOKEN_BEHIND), W);

    lead();
    lose_connection(false);
    row.token--;
    assert_int_equal(holds_back_s(), 0);
    assert_int_equal(mint(DOUBT_TOKEN_BEHIND), W);
}

static void clean_release_needs_no_look(void **) {
    start();
    show_held(1);
    driver_wake(&pod, true);
    await_request();
    assert_true(pod.request.take);
}

static void holder_that_was_silent_for_w_needs_no_wait(void **) {
    start();
    show_held_for(1, W + 2 * MS);
    assert_int_equal(holds_back_s(), 0);
    assert_true(mint(DOUBT_UNCLEAN) <= 0);
}

/* Shows a free lock until the candidate takes it. Returns for how long. */
static int64_t holds_back_ns(void) {
    await_request();
    int64_t from_ns = pod.now.boot_ns;
    holds_back_s();
    return pod.now.boot_ns - from_ns;
}

static void mark_row(bool late) {
    row.clean = true;
    row.late = late;
    row.revision++;
}

static void only_a_late_mark_gets_a_short_courtesy(void **) {
    start();
    show_held_for(1, S);
    mark_row(true);
    assert_in_range(holds_back_ns(), W / 8, W / 8 + 10 * MS);

    start();
    mark_row(true);
    show_held_for(1, 2 * S); /* the mark shows before the lock is free */
    assert_in_range(holds_back_ns(), W / 8, W / 8 + 10 * MS);

    start();
    show_held_for(1, W / 2);
    mark_row(false);
    assert_in_range(holds_back_ns(), 0, 10 * MS);
}

/* Each look at such a server starts the notes anew, so the courtesy would never end. */
static void no_courtesy_for_a_late_mark_on_a_nameless_server(void **) {
    start();
    show_held_for(1, S);
    mark_row(true);
    pod.server = "";
    assert_in_range(holds_back_ns(), 0, 10 * MS);
}

/* A renewal hangs until the lease is over, and the release then writes the late mark. */
static void release_late(struct election_advice advice) {
    lead();
    await_request();
    driver_sleep_until(&pod, pod.now.boot_ns + W);
    pod.advice = advice;
    driver_unsure(&pod);
    await_request();
    assert_true(pod.op == OP_RELEASE && pod.request.clean && pod.request.late);
    mark_row(true);
    answer(reply_yes(&pod, PRIOR_NONE));
}

static void leader_takes_the_lock_back_after_its_late_mark(void **) {
    release_late((struct election_advice){.graces = GRACES_MAX});
    assert_in_range(holds_back_ns(), 0, 10 * MS);

    release_late((struct election_advice){.graces = GRACES_MAX});
    row.token++; /* another replica has had the lock since */
    row.late = false;
    assert_int_equal(holds_back_s(), 2);

    release_late((struct election_advice){.graces = 0});
    pod.election.losses.unreliable = true;
    assert_int_equal(holds_back_s(), 3); /* the courtesy, and two graces */
}

static void time_in_flight_is_no_silence(void **) {
    start();
    driver_pass(&pod, 2 * S);
    show_held_for(1, 9 * S);
    assert_int_equal(holds_back_s(), 7);

    start();
    show_held_for(1, 8 * S);
    driver_pass(&pod, S);
    driver_tick(&pod);
    driver_pass(&pod, 2 * S);
    show_held(1);
    assert_int_equal(holds_back_s(), 7);
}

static void only_a_write_clears_a_doubt(void **) {
    lead();
    await_request();
    pod.now.real_ns += 2 * W;
    driver_tick(&pod);
    pod.sent = pod.now; /* the probe was still queued in the store */
    answer(reply_yes(&pod, PRIOR_NONE));
    assert_state(&pod, STATE_UNKNOWN);
    assert_true(pod.request.touch);
    answer(written(DOUBT_NONE));
    assert_state(&pod, STATE_LEADER);
}

static void probe_long_after_the_mint_starts_no_lease(void **) {
    start();
    holds_back_s();
    struct store_reply reply = written(DOUBT_NONE);
    pod.now.real_ns += 2 * W;
    reply.sent = pod.now;
    answer(reply);
    assert_false(driver_read(&pod).leader);
    assert_int_equal(pod.op, OP_RELEASE);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(comeback_waits_for_the_last_yes_and_a_new_token),
        cmocka_unit_test(comeback_needs_the_old_lease_by_both_clocks),
        cmocka_unit_test(comeback_must_replace_its_own_grant),
        cmocka_unit_test(grant_uses_up_the_notes),
        cmocka_unit_test(comeback_waits_until_the_application_is_done),
        cmocka_unit_test(no_comeback_after_a_resignation_or_a_pause),
        cmocka_unit_test(terminated_leader_goes_last_unless_the_server_has_restarted),
        cmocka_unit_test(terminated_leader_keeps_looking_while_its_session_shows_the_lock),
        cmocka_unit_test(on_a_new_server_a_fit_leader_has_a_head_start),
        cmocka_unit_test(announced_work_goes_first_once_and_waits),
        cmocka_unit_test(third_comeback_in_five_minutes_only_hands_over),
        cmocka_unit_test(rare_losses_and_a_lone_replica_keep_the_comeback),
        cmocka_unit_test(wait_counts_from_the_reply_that_showed_the_lock_free),
        cmocka_unit_test(free_note_does_not_survive_a_reconnect),
        cmocka_unit_test(no_courtesy_without_a_row_or_in_efficiency_mode),
        cmocka_unit_test(no_courtesy_if_the_row_has_lost_a_token),
        cmocka_unit_test(clean_release_needs_no_look),
        cmocka_unit_test(holder_that_was_silent_for_w_needs_no_wait),
        cmocka_unit_test(only_a_late_mark_gets_a_short_courtesy),
        cmocka_unit_test(no_courtesy_for_a_late_mark_on_a_nameless_server),
        cmocka_unit_test(leader_takes_the_lock_back_after_its_late_mark),
        cmocka_unit_test(time_in_flight_is_no_silence),
        cmocka_unit_test(only_a_write_clears_a_doubt),
        cmocka_unit_test(probe_long_after_the_mint_starts_no_lease),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
