#include "store/lock_text.h"

#include "base/memory.h"
#include "base/text.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

constexpr uint64_t NUMBER_MAX = 9007199254740991; /* exact in a double */
#define USER_TEXT_MAX (sizeof " 63::" + LOCK_ID_DIGITS + 20)

const char *lock_id_format(uint64_t id, char text[LOCK_ID_DIGITS + 1]) {
    snprintf(text, LOCK_ID_DIGITS + 1, "%016" PRIx64, id);
    return text;
}

bool lock_id_parse(const char *text, size_t length, uint64_t *id) {
    unsigned char bytes[LOCK_ID_DIGITS / 2];
    *id = 0;
    if (parse_hex(text, length, bytes, sizeof bytes)) {
        for (size_t i = 0; i < sizeof bytes; i++) {
            *id = *id << 8 | bytes[i];
        }
    }
    return *id != 0;
}

char *lock_session_format(const struct lock_session *session) {
    char text[48 + IDENTITY_MAX];
    snprintf(text, sizeof text, "%" PRIu64 " %" PRId64 " %s", session->beat, session->lease_ms,
             session->identity);
    return memory_text(text);
}

bool lock_session_parse(struct lock_session *session, const char *text, size_t length) {
    struct span rest = {text, length};
    uint64_t lease_ms = 0;
    bool valid = span_cut_whole(&rest, ' ', NUMBER_MAX, &session->beat) &&
                 span_cut_whole(&rest, ' ', LOCK_LEASE_MAX_MS, &lease_ms);
    session->lease_ms = (int64_t)lease_ms;
    text_copy_printable(session->identity, sizeof session->identity, rest.text, rest.length);
    return valid;
}

char *lock_entry_format(const struct lock_entry *entry) {
    size_t size = (entry->user_count + 1) * USER_TEXT_MAX;
    char *text = memory_grow(nullptr, size, 1);
    size_t used = (size_t)snprintf(text, size, "%u", entry->slots);
    for (size_t i = 0; i < entry->user_count; i++) {
        const struct lock_user *user = &entry->users[i];
        if (user->slot == LOCK_WAITER) {
            used += (size_t)snprintf(text + used, size - used, " %016" PRIx64, user->session);
        } else {
            used += (size_t)snprintf(text + used, size - used, " %d:%016" PRIx64 ":%" PRId64,
                                     user->slot, user->session, user->since_ms);
        }
    }
    return text;
}

static bool parse_user(struct lock_entry *entry, struct span word, uint64_t *taken) {
    struct lock_user user = {.slot = LOCK_WAITER};
    struct span id = word;
    if (word.length != LOCK_ID_DIGITS) {
        uint64_t slot = 0;
        uint64_t since_ms = 0;
        if (!span_cut_whole(&word, ':', entry->slots - 1, &slot) || (*taken >> slot & 1) != 0) {
            return false;
        }
        id = span_cut(&word, ':');
        if (!parse_whole(word.text, word.length, NUMBER_MAX, &since_ms)) {
            return false;
        }
        *taken |= UINT64_C(1) << slot;
        user = (struct lock_user){.since_ms = (int64_t)since_ms, .slot = (int)slot};
    }
    if (!lock_id_parse(id.text, id.length, &user.session) ||
        entry->user_count == LOCK_SLOTS_MAX + LOCK_SESSIONS_MAX) {
        return false;
    }
    lock_entry_add_user(entry, user);
    return true;
}

bool lock_entry_parse(struct lock_entry *entry, const char *text, size_t length) {
    struct span rest = {text, length};
    uint64_t slots = 0;
    uint64_t taken = 0;
    bool valid = span_cut_whole(&rest, ' ', LOCK_SLOTS_MAX, &slots) && slots > 0;
    entry->slots = (unsigned)slots;
    entry->user_count = 0;
    while (valid && rest.length > 0) {
        valid = parse_user(entry, span_cut(&rest, ' '), &taken);
    }
    entry->damaged = !valid;
    entry->user_count = valid ? entry->user_count : 0;
    return valid;
}

bool lock_sessions_parse(struct lock_table *table, struct span lines) {
    while (lines.length > 0) {
        struct span name = span_cut(&lines, '\n');
        struct span text = span_cut(&lines, '\n');
        uint64_t id;
        if (!lock_id_parse(name.text, name.length, &id) ||
            table->session_count == LOCK_SESSIONS_MAX ||
            !lock_session_parse(lock_table_add_session(table, id), text.text, text.length)) {
            return false;
        }
    }
    return true;
}

void lock_entries_parse(struct lock_table *table, struct span lines) {
    while (lines.length > 0) {
        struct span name = span_cut(&lines, '\n');
        struct span text = span_cut(&lines, '\n');
        char copy[LOCK_NAME_MAX + 1];
        if (lock_name_is_valid(name.text, name.length)) {
            memcpy(copy, name.text, name.length);
            copy[name.length] = '\0';
            (void)lock_entry_parse(lock_table_add_entry(table, copy), text.text, text.length);
        }
    }
}
