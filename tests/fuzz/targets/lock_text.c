/* The items of a table of locks. What is accepted must survive as text, and a step must cope with
 * it. */
#include "store/lock_text.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void check_session(const struct lock_session *session) {
    struct lock_session again = {};
    char *text = lock_session_format(session);
    require(session->lease_ms >= 0 && session->lease_ms <= LOCK_LEASE_MAX_MS);
    require(lock_session_parse(&again, text, strlen(text)) && again.beat == session->beat &&
            again.lease_ms == session->lease_ms && strcmp(again.identity, session->identity) == 0);
    free(text);
}

static void check_entry(const struct lock_entry *entry) {
    require(lock_name_is_valid(entry->name, strlen(entry->name)));
    if (entry->damaged) {
        require(entry->user_count == 0);
        return;
    }
    struct lock_entry again = {};
    char *text = lock_entry_format(entry);
    require(lock_entry_parse(&again, text, strlen(text)) && again.slots == entry->slots &&
            again.user_count == entry->user_count);
    for (size_t i = 0; i < entry->user_count; i++) {
        const struct lock_user *user = &entry->users[i];
        require(again.users[i].session == user->session && again.users[i].slot == user->slot &&
                again.users[i].since_ms == user->since_ms);
    }
    free(again.users);
    free(text);
}

static void take_all(struct lock_table *table, const struct lock_entry *entry) {
    struct lock_change change = {.name = entry->name,
                                 .slots = entry->damaged ? 1 : entry->slots,
                                 .take = LOCK_SLOTS_MAX + 1,
                                 .wait = LOCK_SLOTS_MAX + 1};
    struct lock_step step = {.epoch = 1,
                             .session = 0xa1,
                             .attempt = 1,
                             .lease_ms = 1000,
                             .changes = &change,
                             .change_count = 1};
    struct lock_site site = {.server = "", .identity = "a", .now_us = 1000, .new_epoch = 2};
    lock_table_step(table, &step, &site);
    require(step.result.verdict == LOCK_STEP_DONE);
    require((change.result == LOCK_DAMAGED) == entry->damaged);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct span input = {(const char *)data, size};
    struct lock_session single = {};
    struct lock_table table = {};
    if (lock_session_parse(&single, input.text, size)) {
        check_session(&single);
    }
    if (lock_sessions_parse(&table, input)) {
        LIST_EACH (session, &table.sessions, struct lock_session, link) {
            check_session(session);
        }
    }
    lock_table_finish(&table);

    table = (struct lock_table){.epoch = 1, .open = true};
    lock_entries_parse(&table, input);
    struct lock_entry *whole = lock_table_add_entry(&table, "whole");
    (void)lock_entry_parse(whole, input.text, size);
    LIST_EACH (entry, &table.entries, struct lock_entry, link) {
        check_entry(entry);
    }
    take_all(&table, whole);
    check_entry(whole);
    lock_table_finish(&table);
    return 0;
}
