/* The largest step on named locks must fit into one transaction of etcd. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "store/etcd/lock_keys.h"

#include <stdio.h>

#define MAX_TXN_OPS 128 /* etcd's default */

struct site {
    struct cas_view view;
    struct cas_exchange exchange;
};

static size_t larger(size_t a, size_t b) {
    return a > b ? a : b;
}

static size_t longest_list(const json_t *transaction) {
    return larger(json_array_size(json_object_get(transaction, "compare")),
                  larger(json_array_size(json_object_get(transaction, "success")),
                         json_array_size(json_object_get(transaction, "failure"))));
}

static size_t longest_nested_list(const json_t *branch) {
    size_t longest = 0;
    for (size_t i = 0; i < json_array_size(branch); i++) {
        const json_t *nested = json_object_get(json_array_get(branch, i), "request_txn");
        longest = larger(longest, longest_list(nested));
    }
    return longest;
}

/* As etcd counts: a nested transaction gets what the longest list of its parent leaves. */
static size_t count_operations(const json_t *transaction) {
    return longest_list(transaction) +
           larger(longest_nested_list(json_object_get(transaction, "success")),
                  longest_nested_list(json_object_get(transaction, "failure")));
}

static void plan_write(struct site *site, struct lock_step step) {
    struct lock_table head = {.epoch = 0};
    assert_true(cas_view_load_head(&site->view, 0, &head));
    step.epoch = head.epoch;
    step.lease_ms = 1000;
    struct cas_plan plan = {.layout = &(struct cas_layout){.names_max = ETCD_LOCK_NAMES_MAX},
                            .view = &site->view,
                            .fresh = &site->view.items,
                            .step = &step,
                            .site = {.server = "", .identity = "a", .now_us = 1000, .new_epoch = 7},
                            .renews = step.session != 0};
    cas_exchange_finish(&site->exchange);
    assert_int_equal(cas_plan_step(&plan, &site->exchange), CAS_NEXT_WRITE);
}

static void write_step(struct site *site, struct lock_step step) {
    plan_write(site, step);
    cas_items_apply(&site->view.items, &site->exchange.changes);
}

/* A session with beat 2. It holds the lock, or none. */
static void add_session(struct site *site, uint64_t id, const char *name, bool holds) {
    struct lock_change change = {.name = name, .slots = 1, .take = 1};
    struct lock_step step = {
        .session = id, .attempt = 1, .even_if_closed = true, .changes = &change, .change_count = 1};
    write_step(site, step);
    change = (struct lock_change){.name = name, .slots = 1, .keep = holds ? 1 : 0};
    step.attempt = 2;
    step.confirmed = 1;
    write_step(site, step);
}

/* A new session opens the table, takes the most locks and removes the most sessions, and each lock
 * has a claim. */
static void the_largest_step_fits_into_a_transaction(void **state) {
    (void)state;
    struct site site = {.view.birth = "1"};
    struct lock_change changes[ETCD_LOCK_CHANGES_MAX];
    char names[ETCD_LOCK_CHANGES_MAX + LOCK_REMOVALS_MAX][8];
    struct lock_step step = {.open = true,
                             .removal_count = LOCK_REMOVALS_MAX,
                             .session = 100,
                             .attempt = 1,
                             .changes = changes,
                             .change_count = ETCD_LOCK_CHANGES_MAX};
    write_step(&site, (struct lock_step){.epoch = 0});
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        (void)snprintf(names[i], sizeof names[i], "n%zu", i);
        if (i < ETCD_LOCK_CHANGES_MAX) {
            changes[i] = (struct lock_change){.name = names[i], .slots = 1, .take = 1};
        } else {
            add_session(&site, i, names[i], i < ETCD_LOCK_NAMES_MAX);
            step.removals[i - ETCD_LOCK_CHANGES_MAX] = (struct lock_removal){i, 2};
        }
    }
    plan_write(&site, step);
    assert_int_equal(json_object_size(site.exchange.changes.of[ITEM_LOCK]), ETCD_LOCK_NAMES_MAX);
    for (size_t i = 0; i < ETCD_LOCK_NAMES_MAX; i++) {
        cas_items_put(&site.exchange.changes, ITEM_CLAIM, names[i], NULL);
        cas_items_put_text(&site.exchange.claims, ITEM_CLAIM, names[i], "00030 0000000000000001");
    }
    json_t *transaction = etcd_locks_transaction("g/", &site.exchange, site.view.birth);
    assert_int_equal(count_operations(transaction), MAX_TXN_OPS);
    json_decref(transaction);
    cas_exchange_finish(&site.exchange);
    cas_items_finish(&site.view.items);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_largest_step_fits_into_a_transaction),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
