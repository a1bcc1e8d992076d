/* Small records that change only by compare-and-swap. */
#include "harness.h"

#include "base/clock.h"

#include <stdio.h>
#include <string.h>

#define ROUNDS 30
#define MANY 200
#define SHORT_NS (300 * NS_PER_MS)

/* Fails unless the record's text is `text`; NULL: there is none. */
static void expect_text(struct client *client, size_t election, const char *name,
                        const char *text) {
    struct store_request read = request_read(election, name);
    const struct store_event *event = client_do_record(client, &read);
    if (event->reply.outcome != OUTCOME_YES || !store_record_is_same(event->reply.record, text)) {
        const char *found = event->reply.record;
        fail_msg("%s is %s (%s), expected %s", name, found != NULL ? found : "missing", event->text,
                 text != NULL ? text : "none");
    }
}

/* Expects YES. */
static void change(struct client *client, size_t election, const char *name, const char *expected,
                   const char *text) {
    struct store_request replace = request_replace(election, name, expected, text);
    const struct store_event *event = client_do_record(client, &replace);
    if (event->reply.outcome != OUTCOME_YES) {
        fail_msg("cannot change %s: %s", name, event->text);
    }
}

/* Expects NO, with the current text. */
static void expect_refusal(struct client *client, const char *name, const char *expected,
                           const char *text, const char *current) {
    struct store_request replace = request_replace(0, name, expected, text);
    const struct store_event *event = client_do_record(client, &replace);
    assert_int_equal(event->reply.outcome, OUTCOME_NO);
    assert_true(store_record_is_same(event->reply.record, current));
}

static void created_replaced_and_deleted(void **state) {
    struct harness *harness = *state;
    struct client *one = &harness->clients[0];
    struct client *two = &harness->clients[1];
    expect_text(one, 0, "a", NULL);
    change(one, 0, "a", NULL, "first");
    expect_text(two, 0, "a", "first");
    change(two, 0, "a", "first", "second");
    change(two, 0, "a", "second", "second"); /* the same text again */
    expect_text(one, 0, "a", "second");
    change(one, 0, "a", "second", NULL);
    expect_text(two, 0, "a", NULL);
    change(two, 0, "a", NULL, NULL); /* nothing to delete */
    change(two, 0, "a", NULL, "third");
    expect_text(one, 0, "a", "third");
}

static void stale_changes_are_refused(void **state) {
    struct harness *harness = *state;
    struct client *client = &harness->clients[0];
    expect_refusal(client, "a", "first", "second", NULL);
    expect_refusal(client, "a", "first", NULL, NULL);
    expect_text(client, 0, "a", NULL);
    change(client, 0, "a", NULL, "first");
    expect_refusal(client, "a", NULL, "second", "first");
    expect_refusal(client, "a", NULL, NULL, "first");
    expect_refusal(client, "a", "firs", "second", "first");
    expect_refusal(client, "a", "First", "second", "first");
    expect_refusal(client, "a", "first ", NULL, "first");
    expect_refusal(client, "a", "", "second", "first");
    expect_text(&harness->clients[1], 0, "a", "first");
}

/* All clients replace the same text at once, and one of them wins. Some rounds create the record,
 * and some delete it. */
static void one_client_wins_each_round(void **state) {
    struct harness *harness = *state;
    char current[16] = "";
    bool exists = false;
    client_open(harness, 2, NULL);
    for (int round = 0; round < ROUNDS; round++) {
        char texts[HARNESS_CLIENTS][16];
        size_t winner = HARNESS_CLIENTS;
        bool delete = exists && round % 5 == 4;
        for (size_t i = 0; i < HARNESS_CLIENTS; i++) {
            snprintf(texts[i], sizeof texts[i], "%d by %zu", round, i);
            struct store_request replace =
                request_replace(0, "a", exists ? current : NULL, delete ? NULL : texts[i]);
            client_send_record(&harness->clients[i], &replace);
        }
        for (size_t i = 0; i < HARNESS_CLIENTS; i++) {
            client_wait(&harness->clients[i]);
            if (harness->clients[i].record_event.reply.outcome == OUTCOME_YES) {
                assert_int_equal(winner, HARNESS_CLIENTS);
                winner = i;
            }
        }
        assert_int_not_equal(winner, HARNESS_CLIENTS);
        for (size_t i = 0; i < HARNESS_CLIENTS; i++) {
            const struct store_event *event = &harness->clients[i].record_event;
            assert_int_not_equal(event->reply.outcome, OUTCOME_UNSURE);
            assert_true(i == winner ||
                        store_record_is_same(event->reply.record, delete ? NULL : texts[winner]));
        }
        exists = !delete;
        snprintf(current, sizeof current, "%s", texts[winner]);
    }
}

static void use_another_namespace(struct store_setup *setup) {
    static char namespace_[40];
    snprintf(namespace_, sizeof namespace_, "%s-other", setup->namespace_);
    setup->namespace_ = namespace_;
}

static void records_do_not_mix(void **state) {
    struct harness *harness = *state;
    struct client *client = &harness->clients[0];
    struct client *other = client_open(harness, 2, use_another_namespace);
    change(client, 0, "a", NULL, "in 0");
    expect_text(client, 1, "a", NULL);
    expect_text(other, 0, "a", NULL);
    expect_text(client, 0, "A", NULL);
    expect_text(client, 0, "a.", NULL);
    change(client, 1, "a", NULL, "in 1");
    change(other, 0, "a", NULL, "elsewhere");
    change(client, 0, "A", NULL, "in upper case");
    change(client, 0, "a", "in 0", NULL);
    expect_text(client, 1, "a", "in 1");
    expect_text(other, 0, "a", "elsewhere");
    expect_text(client, 0, "A", "in upper case");
}

static void any_name_and_text_survives(void **state) {
    static const char *const names[] = {"0", "a.b_c-d", "lock", "record", "tmp", "a.tmp", "a.lock"};
    struct harness *harness = *state;
    struct client *client = &harness->clients[0];
    char name[STORE_RECORD_NAME_MAX + 1] = "";
    char text[STORE_RECORD_TEXT_MAX + 1] = "";
    memset(name, 'n', STORE_RECORD_NAME_MAX);
    for (size_t i = 0; i < STORE_RECORD_TEXT_MAX; i++) {
        text[i] = (char)(' ' + i % 95); /* all printable characters, with a space at each end */
    }
    text[STORE_RECORD_TEXT_MAX - 1] = ' ';
    change(client, 0, name, NULL, text);
    expect_text(&harness->clients[1], 0, name, text);
    name[STORE_RECORD_NAME_MAX - 1] = '\0';
    expect_text(client, 0, name, NULL);
    name[STORE_RECORD_NAME_MAX - 1] = 'n';
    change(client, 0, name, text, "");
    expect_text(&harness->clients[1], 0, name, "");
    change(client, 0, name, "", text);
    change(client, 0, name, text, NULL);
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        change(client, 0, names[i], NULL, names[i]);
    }
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        expect_text(&harness->clients[1], 0, names[i], names[i]);
    }
}

static void many_records(void **state) {
    struct harness *harness = *state;
    char name[16];
    char text[32];
    for (int i = 0; i < MANY; i++) {
        snprintf(name, sizeof name, "job-%d", i);
        snprintf(text, sizeof text, "text of %d", i);
        change(&harness->clients[i % 2], 0, name, NULL, text);
    }
    for (int i = 0; i < MANY; i++) {
        snprintf(name, sizeof name, "job-%d", i);
        snprintf(text, sizeof text, "text of %d", i);
        expect_text(&harness->clients[0], 0, name, text);
    }
}

/* Records are read and changed while another client leads, and while this one renews. */
static void locks_go_on_beside(void **state) {
    struct harness *harness = *state;
    struct client *client = &harness->clients[0];
    char last[16] = "0";
    struct store_request taken = client_acquire(client, 0, NULL);
    client_acquire(&harness->clients[1], 1, NULL);
    change(client, 1, "a", NULL, last);
    for (int i = 1; i <= 20; i++) {
        char next[16];
        struct store_request renewal = request_again(&taken);
        struct store_request other = request_new(harness, 1);
        snprintf(next, sizeof next, "%d", i);
        struct store_request replace = request_replace(1, "a", last, next);
        client_send(client, OP_RENEW, &renewal);
        client_send_record(client, &replace);
        client_send(client, OP_ACQUIRE, &other);
        client_wait(client);
        assert_int_equal(client->events[0].reply.outcome, OUTCOME_YES);
        assert_int_equal(client->events[1].reply.outcome, OUTCOME_NO);
        assert_int_equal(client->record_event.reply.outcome, OUTCOME_YES);
        snprintf(last, sizeof last, "%s", next);
    }
    assert_int_equal(harness->clients[1].wakes, 0); /* changes of records wake nobody */
    client_release(client, &taken, true);
}

/* Whoever compares identities sees one server. */
static void replies_name_the_server(void **state) {
    struct harness *harness = *state;
    struct client *client = &harness->clients[0];
    struct store_request request = request_new(harness, 0);
    const struct store_reply *grant = client_expect(client, OP_ACQUIRE, &request, OUTCOME_YES);
    struct store_request read = request_read(0, "a");
    struct store_reply first = client_do_record(client, &read)->reply;
    assert_string_equal(first.server, grant->server);
    harness_run(harness, 5 * NS_PER_MS, NULL);
    const struct store_reply *second = &client_do_record(client, &read)->reply;
    assert_string_equal(second->server, grant->server);
    assert_true(first.server_now_us == 0 ? second->server_now_us == 0
                                         : second->server_now_us >= first.server_now_us + 4000);
}

/* Retries until the store answers, then replaces whatever the record is. */
static void replace_after_trouble(struct client *client, const char *before, const char *unsure,
                                  const char *text) {
    char current[64] = "";
    snprintf(current, sizeof current, "%s", before);
    for (int i = 0; i < 20; i++) {
        struct store_request replace = request_replace(0, "a", current, text);
        const struct store_event *event = client_do_record(client, &replace);
        const char *found = event->reply.record;
        if (event->reply.outcome == OUTCOME_YES) {
            return;
        }
        if (event->reply.outcome == OUTCOME_NO) {
            assert_non_null(found);
            if (strcmp(found, text) == 0) {
                return; /* an unsure attempt has done it */
            }
            assert_string_equal(found, unsure);
            snprintf(current, sizeof current, "%s", found);
        }
    }
    fail_msg("no reply after the store was back");
}

static void unsure_changes_are_made_once_or_never(void **state) {
    struct harness *harness = *state;
    struct client *client = &harness->clients[0];
    if (contract_subject.freeze == NULL) {
        return;
    }
    change(client, 0, "a", NULL, "before");
    struct store_request replace = request_replace(0, "a", "before", "unsure");
    replace.timeout_ns = SHORT_NS;
    harness_freeze(harness);
    int64_t start_ns = clock_now().boot_ns;
    const struct store_event *event = client_do_record(client, &replace);
    assert_int_equal(event->reply.outcome, OUTCOME_UNSURE);
    assert_int_equal(event->reply.reason, REASON_STORE_UNREACHABLE);
    assert_true(clock_now().boot_ns - start_ns < SHORT_NS + 2 * NS_PER_S);
    client_do_record(client, &replace);
    harness_thaw(harness);
    harness_run(harness, 20 * NS_PER_MS, NULL); /* for the late requests */
    replace_after_trouble(client, "before", "unsure", "after");
    expect_text(client, 0, "a", "after");
    harness_run(harness, SHORT_NS, NULL);
    expect_text(&harness->clients[1], 0, "a", "after"); /* not changed by a late request */
}

static void lost_connections_are_replaced(void **state) {
    struct harness *harness = *state;
    struct client *client = &harness->clients[0];
    char last[16] = "0";
    if (contract_subject.disconnect == NULL) {
        return;
    }
    change(client, 0, "a", NULL, last);
    for (int i = 0; i < 4; i++) {
        char unsure[16];
        char text[16];
        snprintf(unsure, sizeof unsure, "unsure %d", i);
        snprintf(text, sizeof text, "%d", i + 1);
        struct store_request replace = request_replace(0, "a", last, unsure);
        struct store_request other = request_new(harness, 0);
        client_send_record(client, &replace);
        client_send(client, OP_ACQUIRE, &other);
        for (int turn = 0; turn < i; turn++) {
            uv_run(&harness->loop, UV_RUN_NOWAIT);
        }
        contract_subject.disconnect(&contract_space);
        int64_t start_ns = clock_now().boot_ns;
        client_wait(client);
        assert_true(clock_now().boot_ns - start_ns < HARNESS_TIMEOUT_NS - NS_PER_S);
        replace_after_trouble(client, last, unsure, text);
        expect_text(client, 0, "a", text);
        snprintf(last, sizeof last, "%s", text);
    }
}

static void reload_in_flight(void **state) {
    struct harness *harness = *state;
    struct client *client = &harness->clients[0];
    struct error error;
    if (contract_subject.ops->reload == NULL) {
        return;
    }
    for (int turns = 0; turns < 4; turns++) {
        struct store_request read = request_read(0, "a");
        client_send_record(client, &read);
        for (int turn = 0; turn < turns; turn++) {
            uv_run(&harness->loop, UV_RUN_NOWAIT);
        }
        assert_true(client->store->ops->reload(client->store, &client->setup.access, &error));
        client_wait(client);
        assert_int_equal(client->record_event.reply.outcome, OUTCOME_YES);
    }
}

static void closed_in_flight(void **state) {
    struct harness *harness = *state;
    change(&harness->clients[0], 0, "a", NULL, "text");
    for (int turns = 0; turns < 6; turns++) {
        struct client *client = client_open(harness, 2, NULL);
        struct store_request replace = request_replace(0, "a", "text", "text");
        client_send_record(client, &replace);
        for (int i = 0; i < turns && client->pending_count > 0; i++) {
            uv_run(&harness->loop, UV_RUN_NOWAIT);
        }
        client_close(client);
        harness_check(harness);
    }
    struct client *client = client_open(harness, 2, NULL);
    struct store_request read = request_read(0, "a");
    client_send_record(client, &read);
    client->close_on_event = true;
    harness_run(harness, 20 * NS_PER_S, &client->closed);
    harness_check(harness);
    assert_string_equal(client->record, "text");
}

static void damage_is_reported(void **state) {
    struct harness *harness = *state;
    struct client *client = &harness->clients[0];
    if (contract_subject.damage == NULL) {
        return;
    }
    change(client, 0, "broken", NULL, "text");
    change(client, 0, "whole", NULL, "text");
    struct store_request taken = client_acquire(client, 0, NULL);
    contract_subject.damage(&contract_space, harness->namespace_, harness->names[0], "broken");
    struct store_request requests[] = {request_read(0, "broken"),
                                       request_replace(0, "broken", "text", "other"),
                                       request_replace(0, "broken", NULL, "other")};
    for (size_t i = 0; i < sizeof requests / sizeof requests[0]; i++) {
        const struct store_event *event = client_do_record(client, &requests[i]);
        assert_int_equal(event->reply.outcome, OUTCOME_UNSURE);
        assert_int_equal(event->reply.reason, REASON_STORE_REFUSED);
        assert_non_null(strstr(event->text, "broken"));
        assert_non_null(strstr(event->text, harness->names[0]));
        assert_true(client->status.up); /* for the locks, all is well */
    }
    expect_text(client, 0, "whole", "text");
    client_release(client, &taken, true);
}

int contract_records(void) {
    const struct CMUnitTest tests[] = {
        HARNESS_TEST(created_replaced_and_deleted),
        HARNESS_TEST(stale_changes_are_refused),
        HARNESS_TEST(one_client_wins_each_round),
        HARNESS_TEST(records_do_not_mix),
        HARNESS_TEST(any_name_and_text_survives),
        HARNESS_TEST(many_records),
        HARNESS_TEST(locks_go_on_beside),
        HARNESS_TEST(replies_name_the_server),
        HARNESS_TEST(unsure_changes_are_made_once_or_never),
        HARNESS_TEST(lost_connections_are_replaced),
        HARNESS_TEST(reload_in_flight),
        HARNESS_TEST(closed_in_flight),
        HARNESS_TEST(damage_is_reported),
    };
    return cmocka_run_group_tests_name("records", tests, NULL, NULL);
}
