#ifndef GAVEL_TESTS_PUBLISH_BOARD_KIT_H
#define GAVEL_TESTS_PUBLISH_BOARD_KIT_H

/* A board with three elections. Include <cmocka.h> first. */

#include "base/clock.h"
#include "kit/board_counters.h"
#include "publish/board.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct board_fixture {
    struct board board;
    struct board_entry entries[3];
    size_t doubts[3];
};

static void on_doubt(void *context, size_t election) {
    struct board_fixture *fixture = context;
    fixture->doubts[election]++;
}

static void on_lock_space(void *, size_t election, char *text, size_t size) {
    snprintf(text, size, "run-id/0/gavel:{default/%zu}", election);
}

static int setup(void **state) {
    struct board_fixture *fixture = calloc(1, sizeof *fixture);
    assert_non_null(fixture);
    fixture->entries[0].name = "billing";
    fixture->entries[1].name = "mail";
    fixture->entries[2].name = "mailer";
    fixture->board = (struct board){.namespace_ = "default",
                                    .identity = "pod-a",
                                    .store_kind = "redis",
                                    .mode = "correctness",
                                    .entries = fixture->entries,
                                    .count = 3,
                                    .lock_space = on_lock_space,
                                    .doubted = on_doubt,
                                    .context = fixture};
    board_set_idle_counters(&fixture->board);
    *state = fixture;
    return 0;
}

static int teardown(void **state) {
    free(*state);
    return 0;
}

static void lead(struct board_entry *entry, int64_t good_for_ns) {
    entry->view.state = STATE_LEADER;
    entry->view.reason = REASON_RENEWED;
    entry->view.token = UINT64_C(1796157414879);
    entry->view.valid_for_ns = 2 * NS_PER_S;
    lease_extend(&entry->view.lease, clock_now(), good_for_ns);
}

#endif
