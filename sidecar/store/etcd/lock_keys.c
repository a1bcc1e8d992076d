#include "store/etcd/lock_keys.h"

#include "store/etcd/base64.h"
#include "store/etcd/transaction.h"
#include "store/lock_text.h"

#include <stdio.h>
#include <string.h>

constexpr int NAME_SIZE = LOCK_ID_DIGITS + 1 + LOCK_NAME_MAX + 2;
#define KEY_SIZE (ETCD_LOCK_ROOT_MAX + sizeof "session/" + NAME_SIZE)
/* So many locks with the most waiters fit into a reply, together with all sessions. */
constexpr int PAGE_LOCKS = 48;

/* --- Requests --------------------------------------------------------------------------------- */

static json_t *key_of(const char *root, enum kv_kind kind, const char *name) {
    char key[KEY_SIZE];
    int length = snprintf(key, sizeof key, "%s%s/%s", root, kv_kind_name(kind), name);
    assert(length > 0 && (size_t)length < sizeof key);
    return etcd_encode_bytes(key, (size_t)length);
}

static json_t *encode(const json_t *value) {
    return etcd_encode_bytes(json_string_value(value), json_string_length(value));
}

static void append(json_t *array, json_t *item) {
    int status = json_array_append_new(array, item);
    assert(status == 0); /* a change without its condition would be unsafe */
}

static json_t *get(const char *root, enum kv_kind kind, const char *name) {
    return json_pack("{s{so}}", "request_range", "key", key_of(root, kind, name));
}

/* Reads the names that begin with `start`, from `first` on. UTF-8 has no byte 0xff. */
static json_t *get_range(const char *root, enum kv_kind kind, const char *start, const char *first,
                         int limit) {
    char end[NAME_SIZE];
    snprintf(end, sizeof end, "%s\xff", start);
    return json_pack("{s{so so si}}", "request_range", "key", key_of(root, kind, first),
                     "range_end", key_of(root, kind, end), "limit", limit);
}

/* Sets the key unless it has a greater text. A comparison with a missing key is false. */
static json_t *set_at_least(const char *root, enum kv_kind kind, const char *name,
                            const char *text) {
    json_t *key = key_of(root, kind, name);
    json_t *operation = json_pack("{s{s[{ss ss sO so}] s[o]}}", "request_txn", "compare", "target",
                                  "VALUE", "result", "GREATER", "key", key, "value",
                                  etcd_encode(text), "failure", etcd_set(key, text));
    json_decref(key);
    return operation;
}

static json_t *conditions_of(const char *root, const struct kv_items *expected, const char *birth) {
    json_t *conditions = json_array();
    const char *name;
    json_t *value;
    for (enum kv_kind kind = 0; kind < ITEM_KINDS; kind++) {
        json_object_foreach(expected->of[kind], name, value) {
            json_t *key = key_of(root, kind, name);
            append(conditions, json_is_null(value) ? etcd_if_text(key, nullptr)
                                                   : json_pack("{ss sO so}", "target", "VALUE",
                                                               "key", key, "value", encode(value)));
            json_decref(key);
        }
    }
    if (kv_item(expected, ITEM_HEAD, HEAD_TABLE) != nullptr) {
        append(conditions,
               json_pack("{ss so ss}", "target", "CREATE", "key",
                         key_of(root, ITEM_HEAD, HEAD_TABLE), "create_revision", birth));
    }
    return conditions;
}

/* Sessions that begin at the same moment can pass the limit together. */
static json_t *get_sessions(const char *root) {
    return get_range(root, ITEM_SESSION, "", "", LOCK_SESSIONS_MAX + LOCK_SESSIONS_MAX / 5);
}

static json_t *writes_of(const char *root, const struct kv_items *changes) {
    json_t *operations = json_array();
    const char *name;
    json_t *value;
    for (enum kv_kind kind = 0; kind < ITEM_KINDS; kind++) {
        json_object_foreach(changes->of[kind], name, value) {
            json_t *key = key_of(root, kind, name);
            append(operations, json_is_null(value) ? etcd_set(key, nullptr)
                                                   : json_pack("{s{sO so}}", "request_put", "key",
                                                               key, "value", encode(value)));
            json_decref(key);
        }
    }
    return operations;
}

static json_t *changes_of(const char *root, const struct kv_txn *txn) {
    json_t *operations = writes_of(root, &txn->changes);
    /* When a session goes, so do claims that it may have left. Nobody may read those again. */
    if (kv_item(&txn->changes, ITEM_HEAD, HEAD_LEFT) != nullptr) {
        append(operations,
               json_pack("{s{so so}}", "request_delete_range", "key", key_of(root, ITEM_CLAIM, ""),
                         "range_end", key_of(root, ITEM_CLAIM, "\xff")));
    }
    append(operations, get(root, ITEM_HEAD, HEAD_TABLE));
    append(operations, get(root, ITEM_HEAD, HEAD_TOKEN));
    if (txn->bid != 0) {
        char text[KV_TOKEN_SIZE];
        append(operations,
               set_at_least(root, ITEM_HEAD, HEAD_TOKEN, kv_token_format(txn->bid, text)));
    }
    if (txn->sessions) {
        append(operations, get_sessions(root));
    }
    return operations;
}

static json_t *reads_of(const char *root, const struct kv_txn *txn, const char *birth) {
    const struct kv_renewal *renewal = &txn->renewal;
    json_t *operations = json_array();
    char id[LOCK_ID_DIGITS + 1], first[NAME_SIZE];
    const char *name;
    json_t *value;
    if (!kv_items_are_empty(&renewal->changes)) {
        append(operations,
               json_pack("{so}", "request_txn",
                         etcd_transaction(conditions_of(root, &renewal->expected, birth),
                                          writes_of(root, &renewal->changes), json_array())));
    }
    json_object_foreach(txn->claims.of[ITEM_CLAIM], name, value) {
        append(operations, set_at_least(root, ITEM_CLAIM, name, json_string_value(value)));
    }
    for (enum kv_kind kind = 0; kind < ITEM_KINDS; kind++) {
        json_object_foreach(txn->reads.of[kind], name, value) {
            append(operations, get(root, kind, name));
        }
    }
    if (txn->sessions) {
        append(operations, get_sessions(root));
    }
    for (size_t i = 0; i < txn->removal_count; i++) {
        lock_id_format(txn->removals[i].session, id);
        append(operations, get_range(root, ITEM_USE, id, id, ETCD_LOCK_NAMES_MAX + 1));
    }
    if (txn->after != nullptr) {
        snprintf(first, sizeof first, "%s\x01", txn->after);
        append(operations, get_range(root, ITEM_LOCK, "", first, PAGE_LOCKS));
    }
    return operations;
}

json_t *etcd_locks_transaction(const char *root, const struct kv_txn *txn, const char *birth) {
    if (kv_items_are_empty(&txn->expected)) {
        return etcd_transaction(json_array(), reads_of(root, txn, birth), json_array());
    }
    return etcd_transaction(conditions_of(root, &txn->expected, birth), changes_of(root, txn),
                            reads_of(root, txn, birth));
}

json_t *etcd_locks_watch(const char *root) {
    return json_pack("{so so s[s]}", "key", key_of(root, ITEM_LOCK, ""), "range_end",
                     key_of(root, ITEM_LOCK, "\xff"), "filters", "NODELETE");
}

/* --- Replies ---------------------------------------------------------------------------------- */

/* Returns ITEM_KINDS for a key that is none of ours. `name` points into the key. */
static enum kv_kind parse_key(const char *root, const json_t *key, const char **name) {
    const char *text = json_string_value(key);
    if (text == nullptr || strncmp(text, root, strlen(root)) != 0) {
        return ITEM_KINDS;
    }
    const char *rest = text + strlen(root);
    for (enum kv_kind kind = 0; kind < ITEM_KINDS; kind++) {
        size_t length = strlen(kv_kind_name(kind));
        if (strncmp(rest, kv_kind_name(kind), length) == 0 && rest[length] == '/') {
            *name = rest + length + 1;
            length = json_string_length(key) - (size_t)(*name - text);
            return kv_name_is_valid(kind, *name, length) ? kind : ITEM_KINDS;
        }
    }
    return ITEM_KINDS;
}

static enum kv_kind parse_pair(const char *root, const json_t *pair, struct kv_view *view) {
    json_t *key = etcd_decode_bytes(rest_text(pair, "key"));
    const char *name = nullptr;
    enum kv_kind kind = parse_key(root, key, &name);
    if (kind != ITEM_KINDS) {
        json_t *value = etcd_decode_bytes(rest_text(pair, "value"));
        kv_items_put(&view->items, kind, name, value != nullptr ? value : json_string("?"));
    }
    if (kind == ITEM_HEAD && strcmp(name, HEAD_TABLE) == 0) {
        uint64_t revision;
        bool valid = rest_number(pair, "create_revision", INT64_MAX, &revision);
        snprintf(view->birth, sizeof view->birth, "%s",
                 valid ? rest_text(pair, "create_revision") : "");
    }
    json_decref(key);
    return kind;
}

void etcd_locks_parse_pair(const char *root, const json_t *pair, struct kv_view *view) {
    parse_pair(root, pair, view);
}

size_t etcd_locks_parse(const char *root, const json_t *reply, struct kv_view *view, bool *more) {
    const json_t *responses = json_object_get(reply, "responses");
    size_t ranges = 0;
    for (size_t i = 0; i < json_array_size(responses); i++) {
        const json_t *range = json_object_get(json_array_get(responses, i), "response_range");
        const json_t *pairs = json_object_get(range, "kvs");
        ranges += json_is_object(range);
        for (size_t j = 0; j < json_array_size(pairs); j++) {
            *more |= parse_pair(root, json_array_get(pairs, j), view) == ITEM_LOCK &&
                     json_is_true(json_object_get(range, "more"));
        }
    }
    return ranges;
}
