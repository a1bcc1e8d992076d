/* When a sidecar concludes that commits hang, and which server it may then move to. */

/* cmocka.h needs these before it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "store/postgres/election/commit_stall.h"

static const struct store_setup setup = {.ttl_ns = 10 * NS_PER_S, .margin_ns = 2 * NS_PER_S};
static const struct pg_params params = {
    .setup = &setup, .silence_ns = 10 * NS_PER_S, .commits = true};
static const struct store_reply holder = {
    .outcome = OUTCOME_NO, .held = true, .holder_nonce_known = true, .token = 7, .activity = 100};

static bool hangs_after(struct pg_commit_stall *stall, struct store_reply reply, int64_t second) {
    reply.sent.boot_ns = second * NS_PER_S;
    pg_commit_stall_record_outcome(stall, &params, &reply, reply.sent.boot_ns);
    return pg_commits_hang(stall, reply.sent.boot_ns);
}

static void holder_hangs_once_an_idle_session_would_have_ended(void **) {
    for (int64_t ttl_s = 10; ttl_s <= 60; ttl_s += 50) {
        struct pg_commit_stall stall = {};
        struct store_reply reply = holder;
        reply.longest_ttl_ns = ttl_s * NS_PER_S;
        assert_false(hangs_after(&stall, reply, 1));
        assert_false(hangs_after(&stall, reply, ttl_s + 4));
        assert_true(hangs_after(&stall, reply, ttl_s + 5));
        reply.activity = 0; /* not every poll reads it */
        assert_true(hangs_after(&stall, reply, ttl_s + 6));
        reply.holder_nonce_known = false; /* its clean mark is in the row */
        assert_true(hangs_after(&stall, reply, ttl_s + 7));
    }
}

static void any_sign_of_life_ends_the_holders_hang(void **) {
    struct store_reply active = holder, replaced = holder, other = holder, foreign = holder;
    struct store_reply vacant = {.outcome = OUTCOME_NO, .token = 7, .activity = 100};
    struct store_reply granted = {.outcome = OUTCOME_YES, .token = 7};
    active.activity++;
    replaced.token++;
    other.other_program = true;
    foreign.reason = REASON_FOREIGN_VALUE;
    const struct store_reply *signs[] = {&active, &replaced, &other, &foreign, &vacant, &granted};
    for (size_t i = 0; i < sizeof signs / sizeof signs[0]; i++) {
        struct pg_commit_stall stall = {};
        assert_false(hangs_after(&stall, holder, 1));
        assert_true(hangs_after(&stall, holder, 20));
        assert_false(hangs_after(&stall, *signs[i], 21));
    }
}

static void hidden_activity_is_silence_only_for_our_own_grant(void **) {
    struct pg_commit_stall stall = {};
    struct store_reply reply = holder;
    reply.activity = 0;
    assert_false(hangs_after(&stall, reply, 1));
    assert_false(hangs_after(&stall, reply, 100));

    assert_false(
        hangs_after(&stall, (struct store_reply){.outcome = OUTCOME_YES, .token = 7}, 101));
    pg_commit_stall_reset(&stall);
    assert_false(hangs_after(&stall, reply, 110));
    assert_true(hangs_after(&stall, reply, 124));
}

static struct pg_commit_stall after_commit(const struct pg_reply *reply) {
    struct pg_commit_stall stall = {};
    pg_commit_stall_record_commit(&stall, &params, reply, NS_PER_S);
    assert_false(pg_commits_hang(&stall, NS_PER_S)); /* the server may be unreachable */
    pg_commit_stall_record_read(&stall, NS_PER_S);
    return stall;
}

static void own_commit_counts_until_somebody_has_a_grant(void **) {
    const struct store_reply vacant = {.outcome = OUTCOME_NO};
    const struct pg_reply *failures[] = {nullptr, &(struct pg_reply){.warned = true}};
    for (size_t i = 0; i < sizeof failures / sizeof failures[0]; i++) {
        struct pg_commit_stall stall = after_commit(failures[i]);
        assert_true(hangs_after(&stall, vacant, 30));
        assert_false(hangs_after(&stall, vacant, 31));
        stall = after_commit(failures[i]);
        assert_false(hangs_after(&stall, holder, 2));
        stall = after_commit(failures[i]);
        assert_false(hangs_after(&stall, (struct store_reply){.outcome = OUTCOME_YES}, 2));
    }
    struct pg_commit_stall denied =
        after_commit(&(struct pg_reply){.failed = true, .sqlstate = "42501"});
    assert_false(hangs_after(&denied, vacant, 2));
}

static void lock_timeout_only_prolongs_a_hang(void **) {
    const struct pg_reply locked = {.failed = true, .sqlstate = "55P03"};
    struct pg_commit_stall stall = after_commit(&locked);
    assert_false(pg_commit_stall_is_reason_to_look(&stall, &params, 2 * NS_PER_S));
    stall = after_commit(nullptr);
    pg_commit_stall_record_commit(&stall, &params, &locked, 30 * NS_PER_S);
    assert_true(pg_commits_hang(&stall, 59 * NS_PER_S));
}

static void commits_on_another_server_are_a_reason_to_look_while_nobody_leads(void **) {
    PGresult *row = PQmakeEmptyPGresult(nullptr, PGRES_TUPLES_OK);
    char names[][8] = {"row", "here", "f"};
    assert_true(PQsetResultAttrs(row, 2, (PGresAttDesc[]){{.name = names[0]}, {.name = names[1]}}));
    assert_true(PQsetvalue(row, 0, 1, names[2], 1));
    struct pg_commit_stall stall = after_commit(&(struct pg_reply){.results = {row}, .count = 1});
    PQclear(row);
    assert_false(pg_commit_stall_is_reason_to_look(&stall, &params, 5 * NS_PER_S));
    assert_true(pg_commit_stall_is_reason_to_look(&stall, &params, 6 * NS_PER_S));
    assert_false(pg_commit_stall_is_reason_to_look(&stall, &(struct pg_params){.setup = &setup},
                                                   6 * NS_PER_S));
    assert_false(pg_commits_hang(&stall, 6 * NS_PER_S));
    assert_false(hangs_after(&stall, holder, 7));
    assert_false(pg_commit_stall_is_reason_to_look(&stall, &params, 7 * NS_PER_S));
}

static void only_a_later_primary_of_the_cluster_is_a_successor(void **) {
    static const struct {
        const char *found, *ours;
        bool later;
    } cases[] = {
        {"71/0000000A/2025", "71/00000009/2026", true},
        {"71/00000002/2027", "71/00000002/2026", true},
        {"-71/00000002/2026", "-71/00000001/2026", true},
        {"71/00000002/2026", "71/00000002/2026", false},
        {"71/00000002/2025", "71/00000002/2026", false},
        {"71/00000001/2027", "71/00000002/2026", false},
        {"72/00000003/2027", "71/00000002/2026", false},
        {"-/00000003/2027", "-/00000002/2026", false},
        {"71/-/2027", "71/-/2026", false},
        {"71/00000003/-", "71/00000002/-", false},
        {"71/00000003/-", "71/00000002/2026", false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        assert_int_equal(pg_is_later_primary(cases[i].found, cases[i].ours), cases[i].later);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(holder_hangs_once_an_idle_session_would_have_ended),
        cmocka_unit_test(any_sign_of_life_ends_the_holders_hang),
        cmocka_unit_test(hidden_activity_is_silence_only_for_our_own_grant),
        cmocka_unit_test(own_commit_counts_until_somebody_has_a_grant),
        cmocka_unit_test(lock_timeout_only_prolongs_a_hang),
        cmocka_unit_test(commits_on_another_server_are_a_reason_to_look_while_nobody_leads),
        cmocka_unit_test(only_a_later_primary_of_the_cluster_is_a_successor),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
