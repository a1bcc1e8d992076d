/* Input: the cells of a result about named locks, one per line, row after row. What is accepted
 * must be within the limits that the session relies on. */
#include "store/postgres/locks_records/named_reply.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static PGresult *read_result(const uint8_t *data, size_t size) {
    PGresAttDesc columns[] = {{.name = "verdict"}, {.name = "epoch"},   {.name = "open"},
                              {.name = "token"},   {.name = "changes"}, {.name = "item"},
                              {.name = "part"},    {.name = "text"}};
    int width = sizeof columns / sizeof columns[0];
    PGresult *result = PQmakeEmptyPGresult(nullptr, PGRES_TUPLES_OK);
    char *text = strndup(size > 0 ? (const char *)data : "", size);
    require(result != nullptr && text != nullptr && PQsetResultAttrs(result, width, columns) == 1);
    char *rest = text;
    for (int i = 0; rest != nullptr; i++) {
        char *cell = strsep(&rest, "\n");
        require(rest == nullptr ||
                PQsetvalue(result, i / width, i % width, cell, (int)strlen(cell)));
    }
    free(text);
    return result;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    PGresult *result = read_result(data, size);
    struct lock_change changes[2] = {{.slots = 1}, {.slots = 1}};
    struct lock_step step = {.changes = changes, .change_count = 2, .may_look = true};
    struct lock_table table = {.epoch = 0};
    if (pg_named_read_epoch(&step, result)) {
        require(step.result.epoch != 0 && step.result.token <= TOKEN_MAX);
    }
    if (pg_named_read_verdict(&step, result)) {
        require(step.result.verdict <= LOCK_STEP_LOOKED && step.result.token <= TOKEN_MAX);
        require(changes[1].result <= LOCK_CROWDED && changes[1].other_slots <= LOCK_SLOTS_MAX);
    }
    struct lock_change poll = {.name = "a b", .slots = 2, .take = 1, .wait = 1};
    struct lock_step look = {.epoch = 77,
                             .session = 0xa2,
                             .attempt = 9,
                             .lease_ms = 1,
                             .changes = &poll,
                             .change_count = 1};
    if (pg_named_read_look(&look, result, 1)) {
        require(poll.held == 0 && look.result.epoch == 77);
    }
    (void)pg_named_read_items(&table, result);
    LIST_EACH (session, &table.sessions, struct lock_session, link) {
        require(session->id != 0 && session->lease_ms <= LOCK_LEASE_MAX_MS);
    }
    LIST_EACH (entry, &table.entries, struct lock_entry, link) {
        require(lock_name_is_valid(entry->name, strlen(entry->name)));
    }
    lock_table_finish(&table);
    PQclear(result);
    return 0;
}
