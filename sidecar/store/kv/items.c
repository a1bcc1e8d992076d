#include "store/kv/items.h"

#include "base/hash.h"
#include "base/memory.h"
#include "base/parse.h"
#include "store/lock_text.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define FORMAT "gavel1 "
constexpr size_t ID_AT = sizeof FORMAT - 1;
constexpr size_t OPENED_AT = ID_AT + LOCK_ID_DIGITS + 1;
constexpr int TOKEN_DIGITS = 15;

/* --- Items ------------------------------------------------------------------------------------ */

const char *kv_kind_name(enum kv_kind kind) {
    static const char *const names[ITEM_KINDS] = {"head", "session", "lock", "claim", "bid", "use"};
    return names[kind];
}

bool kv_name_is_valid(enum kv_kind kind, const char *name, size_t length) {
    uint64_t id;
    if (kind == ITEM_SESSION || kind == ITEM_BID) {
        return lock_id_parse(name, length, &id);
    }
    if (kind == ITEM_USE) {
        return length > LOCK_ID_DIGITS && lock_id_parse(name, LOCK_ID_DIGITS, &id) &&
               name[LOCK_ID_DIGITS] == '/' &&
               lock_name_is_valid(name + LOCK_ID_DIGITS + 1, length - LOCK_ID_DIGITS - 1);
    }
    return lock_name_is_valid(name, length);
}

json_t *kv_item(const struct kv_items *items, enum kv_kind kind, const char *name) {
    json_t *item = json_object_get(items->of[kind], name);
    return json_is_string(item) ? item : nullptr;
}

const char *kv_item_text(const struct kv_items *items, enum kv_kind kind, const char *name) {
    return json_string_value(kv_item(items, kind, name));
}

void kv_items_put(struct kv_items *items, enum kv_kind kind, const char *name, json_t *value) {
    if (items->of[kind] == nullptr) {
        items->of[kind] = json_object();
    }
    int status =
        json_object_set_new_nocheck(items->of[kind], name, value != nullptr ? value : json_null());
    assert(status == 0);
}

void kv_items_put_text(struct kv_items *items, enum kv_kind kind, const char *name,
                       const char *text) {
    json_t *value = text != nullptr ? json_string_nocheck(text) : json_null();
    memory_check(value);
    kv_items_put(items, kind, name, value);
}

void kv_items_apply(struct kv_items *items, const struct kv_items *changes) {
    const char *name;
    json_t *value;
    for (enum kv_kind kind = 0; kind <= ITEM_KEY; kind++) {
        json_object_foreach(changes->of[kind], name, value) {
            if (json_is_null(value)) {
                json_object_del(items->of[kind], name);
            } else {
                kv_items_put(items, kind, name, json_incref(value));
            }
        }
    }
}

void kv_items_merge(struct kv_items *items, const struct kv_items *more) {
    const char *name;
    json_t *value;
    for (enum kv_kind kind = 0; kind <= ITEM_KEY; kind++) {
        json_object_foreach(more->of[kind], name, value) {
            kv_items_put(items, kind, name, json_incref(value));
        }
    }
}

bool kv_items_match(const struct kv_items *items, const struct kv_items *expected) {
    const char *name;
    json_t *value;
    for (enum kv_kind kind = 0; kind <= ITEM_KEY; kind++) {
        json_object_foreach(expected->of[kind], name, value) {
            const json_t *found = kv_item(items, kind, name);
            if (!json_equal(value, found != nullptr ? found : json_null())) {
                return false;
            }
        }
    }
    return true;
}

bool kv_items_are_empty(const struct kv_items *items) {
    size_t count = 0;
    for (enum kv_kind kind = 0; kind <= ITEM_KEY; kind++) {
        count += json_object_size(items->of[kind]);
    }
    return count == 0;
}

void kv_items_drop(struct kv_items *items, enum kv_kind kind) {
    json_decref(items->of[kind]);
    items->of[kind] = nullptr;
}

void kv_items_finish(struct kv_items *items) {
    for (enum kv_kind kind = 0; kind <= ITEM_KEY; kind++) {
        kv_items_drop(items, kind);
    }
}

/* --- The head --------------------------------------------------------------------------------- */

const char *kv_token_format(uint64_t token, char text[KV_TOKEN_SIZE]) {
    snprintf(text, KV_TOKEN_SIZE, "%0*" PRIu64, TOKEN_DIGITS, token);
    return text;
}

bool kv_token_raise(uint64_t *token, const json_t *item) {
    uint64_t number = 0;
    bool valid =
        item == nullptr || (json_string_length(item) == TOKEN_DIGITS &&
                            parse_whole(json_string_value(item), TOKEN_DIGITS, TOKEN_MAX, &number));
    *token = number > *token ? number : *token;
    return valid;
}

/* The epoch depends on where the text is. So a table that a late request makes again, a copy, and
 * a backup in another cluster each have a new epoch, and are closed. */
bool kv_view_load_head(const struct kv_view *view, uint64_t except, struct lock_table *table) {
    const json_t *head = kv_item(&view->items, ITEM_HEAD, HEAD_TABLE);
    const char *text = json_string_value(head);
    uint64_t id, opened;
    if (head != nullptr) {
        if (json_string_length(head) != OPENED_AT + LOCK_ID_DIGITS ||
            strncmp(text, FORMAT, ID_AT) != 0 ||
            !lock_id_parse(text + ID_AT, LOCK_ID_DIGITS, &id)) {
            return false;
        }
        uint64_t hash = fnv64(id, view->birth, strlen(view->birth) + 1);
        table->epoch = fnv64(hash, view->server, strlen(view->server) + 1) | 1;
        table->open =
            lock_id_parse(text + OPENED_AT, LOCK_ID_DIGITS, &opened) && opened == table->epoch;
    }
    bool valid = kv_token_raise(&table->token, kv_item(&view->items, ITEM_HEAD, HEAD_TOKEN));
    const char *name;
    json_t *bid;
    json_object_foreach(view->items.of[ITEM_BID], name, bid) {
        if (lock_id_parse(name, strlen(name), &id) && id != except) {
            valid &= kv_token_raise(&table->token, bid);
        }
    }
    return valid;
}

json_t *kv_view_format_head(const struct kv_view *view, const struct lock_table *table,
                            uint64_t old_epoch) {
    char id[LOCK_ID_DIGITS + 1];
    const char *old = kv_item_text(&view->items, ITEM_HEAD, HEAD_TABLE);
    json_t *head =
        json_sprintf(FORMAT "%.*s %016" PRIx64, LOCK_ID_DIGITS,
                     table->epoch == old_epoch ? old + ID_AT : lock_id_format(table->epoch, id),
                     table->open ? table->epoch : 0);
    memory_check(head);
    return head;
}

/* --- Sessions and locks ----------------------------------------------------------------------- */

/* A damaged session never beats, so it is removed after the longest lease. */
void kv_view_load_sessions(const struct kv_view *view, struct lock_table *table) {
    const char *name;
    json_t *value;
    json_object_foreach(view->items.of[ITEM_SESSION], name, value) {
        uint64_t id;
        (void)lock_id_parse(name, strlen(name), &id);
        struct lock_session *session = lock_table_add_session(table, id);
        if (!lock_session_parse(session, json_string_value(value), json_string_length(value))) {
            session->beat = 0;
            session->lease_ms = LOCK_LEASE_MAX_MS;
        }
    }
}

void kv_view_load_lock(const struct kv_view *view, const char *name, struct lock_table *table) {
    const json_t *value = kv_item(&view->items, ITEM_LOCK, name);
    if (value != nullptr) {
        (void)lock_entry_parse(lock_table_add_entry(table, name), json_string_value(value),
                               json_string_length(value));
    }
}

void kv_view_load_locks(const struct kv_view *view, size_t max, struct lock_table *table) {
    const char *name;
    json_t *value;
    size_t count = 0;
    json_object_foreach(view->items.of[ITEM_LOCK], name, value) {
        if (count++ < max) {
            kv_view_load_lock(view, name, table);
        }
    }
}
