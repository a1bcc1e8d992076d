#include "store/postgres/locks_records/named_reply.h"

#include "base/parse.h"
#include "store/lock_text.h"
#include "store/postgres/connection/link.h"
#include "store/postgres/locks_records/sql_named_locks.h"

#include <limits.h>
#include <string.h>

static bool read_number(const PGresult *result, int row, const char *column, uint64_t max,
                        uint64_t *number) {
    const char *text = pg_value(result, row, column);
    return parse_whole(text, strlen(text), max, number);
}

static bool read_header(struct lock_step *step, const PGresult *result) {
    step->result.open = pg_is_true(pg_value(result, 0, "open"));
    return read_number(result, 0, "token", TOKEN_MAX, &step->result.token);
}

bool pg_named_read_epoch(struct lock_step *step, const PGresult *epoch) {
    step->result = (struct lock_step_result){.verdict = LOCK_STEP_EPOCH};
    return read_number(epoch, 0, "epoch", INT64_MAX, &step->result.epoch) &&
           step->result.epoch != 0 && read_header(step, epoch);
}

/* Reads a number and the space after it. A negative one stands for its bits. */
static bool cut_number(const char **rest, uint64_t max, uint64_t *number) {
    bool negative = **rest == '-';
    const char *digits = *rest + negative;
    size_t length = strcspn(digits, " ");
    if (digits[length] != ' ' || !parse_whole(digits, length, UINT64_MAX, number)) {
        return false;
    }
    *number = negative ? ~*number + 1 : *number;
    *rest = digits + length + 1;
    return *number <= max;
}

static bool cut_change(const char **rest, struct lock_change *change) {
    uint64_t result = 0;
    uint64_t slots = 0;
    uint64_t ahead = 0;
    bool valid = cut_number(rest, LOCK_CROWDED, &result) &&
                 cut_number(rest, UINT64_MAX, &change->held) &&
                 cut_number(rest, LOCK_SLOTS_MAX, &slots) && slots > 0 &&
                 change->held >> (slots - 1) <= 1 && cut_number(rest, UINT_MAX, &ahead);
    change->ahead = (unsigned)ahead;
    change->result = valid ? (enum lock_result)result : LOCK_DAMAGED;
    change->other_slots = (unsigned)slots;
    return valid;
}

bool pg_named_read_verdict(struct lock_step *step, const PGresult *verdict) {
    const char *rest = pg_value(verdict, 0, "changes");
    uint64_t number = 0;
    if (!read_number(verdict, 0, "verdict", step->may_look ? LOCK_STEP_LOOKED : LOCK_STEP_FULL,
                     &number)) {
        return false;
    }
    bool has_changes = number == LOCK_STEP_DONE || number == LOCK_STEP_LOOKED;
    step->result =
        (struct lock_step_result){.verdict = (enum lock_verdict)number, .epoch = step->epoch};
    for (size_t i = 0; has_changes && i < step->change_count; i++) {
        if (!cut_change(&rest, &step->changes[i])) {
            return false;
        }
    }
    return *rest == '\0' && read_header(step, verdict);
}

bool pg_named_read_name(const char *key, char name[LOCK_NAME_MAX + 1]) {
    size_t length = strlen(key) / 2;
    if (length > LOCK_NAME_MAX || !parse_hex(key, strlen(key), (unsigned char *)name, length)) {
        return false;
    }
    name[length] = '\0';
    return lock_name_is_valid(name, length);
}

static void read_session(struct lock_table *table, const char *key, const char *text) {
    uint64_t id;
    if (lock_id_parse(key, strlen(key), &id) && lock_table_session(table, id) == nullptr) {
        struct lock_session *session = lock_table_add_session(table, id);
        if (!lock_session_parse(session, text, strlen(text))) {
            session->lease_ms = LOCK_LEASE_MAX_MS;
        }
    }
}

bool pg_named_read_items(struct lock_table *table, const PGresult *items) {
    if (items == nullptr || PQntuples(items) > 1 + LOCK_SESSIONS_MAX + LOCK_LIST_MAX) {
        return false;
    }
    for (int row = 0; row < PQntuples(items); row++) {
        const char *key = pg_value(items, row, "item");
        const char *text = pg_value(items, row, "text");
        char name[LOCK_NAME_MAX + 1];
        uint64_t part = 0;
        if (!read_number(items, row, "part", INT32_MAX, &part)) {
            return false;
        }
        if (part == 0) {
            (void)parse_whole(key, strlen(key), INT64_MAX, &table->epoch);
            table->open = pg_is_true(text);
        } else if (part <= PG_SESSION_PARTS) {
            read_session(table, key, text);
        } else if (pg_named_read_name(key, name)) {
            (void)lock_entry_parse(lock_table_add_entry(table, name), text, strlen(text));
        }
    }
    return true;
}

bool pg_named_read_look(struct lock_step *step, const PGresult *items, int64_t now_us) {
    struct lock_table table = {.epoch = 0};
    const struct lock_site site = {.server = "", /* the statement has compared it */
                                   .identity = "",
                                   .now_us = now_us,
                                   .new_epoch = 1,
                                   .waiters_max = LOCK_WAITERS_MAX};
    bool suffices = pg_named_read_items(&table, items);
    if (suffices) {
        lock_table_step(&table, step, &site);
        suffices = step->result.verdict == LOCK_STEP_DONE;
    }
    LIST_EACH (entry, &table.entries, struct lock_entry, link) {
        suffices &= !entry->changed;
    }
    lock_table_finish(&table);
    step->result.table = nullptr;
    step->result.verdict = step->session != 0 ? LOCK_STEP_LOOKED : LOCK_STEP_DONE;
    return suffices;
}
