/*
 * A server for store/kv, with the transactions of etcd or, if the layout is whole, the patches of
 * Kubernetes. After each change, world.table shows its items to the checks.
 */
#include "locks_world.h"

#include "store/lock_text.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct kv_view stored, copy;
static uint64_t version;

static void load_table(void) {
    lock_table_finish(&world.table);
    if (!kv_view_load_head(&stored, 0, &world.table)) {
        violate("the head is damaged");
    }
    kv_view_load_sessions(&stored, &world.table);
    kv_view_load_locks(&stored, SIZE_MAX, &world.table);
}

static void set_birth(void) {
    snprintf(stored.birth, sizeof stored.birth, "%" PRIu64, ++world.epochs);
}

void server_start(bool open) {
    stored = copy = (struct kv_view){.server = "1"};
    if (open) {
        set_birth();
        world.table = (struct lock_table){.epoch = 1};
        kv_items_put(&stored.items, ITEM_HEAD, HEAD_TABLE,
                     kv_view_format_head(&stored, &world.table, 0));
        load_table();
        world.table.open = true;
        kv_items_put(&stored.items, ITEM_HEAD, HEAD_TABLE,
                     kv_view_format_head(&stored, &world.table, world.table.epoch));
    }
}

void server_finish(void) {
    kv_items_finish(&stored.items);
    kv_items_finish(&copy.items);
}

/* --- Faults ----------------------------------------------------------------------------------- */

void server_lose(void) {
    kv_items_finish(&stored.items);
    stored.birth[0] = '\0';
    version++;
}

void server_take_copy(void) {
    copy = stored;
    copy.items = (struct kv_items){{nullptr}};
    kv_items_merge(&copy.items, &stored.items);
}

/* A restored etcd has another cluster id, and a restored Lease another UID. */
void server_use_copy(bool moves) {
    kv_items_finish(&stored.items);
    stored = copy;
    copy.items = (struct kv_items){{nullptr}};
    version++;
    if (moves && !world.layout.whole) {
        snprintf(stored.server, sizeof stored.server, "%u", world.server);
    } else if (moves && stored.birth[0] != '\0') {
        set_birth();
    }
    load_table();
}

/* Writers outside the simulation keep claiming the locks of this step. */
static void add_rival_claims(const struct lock_step *step) {
    char claim[32];
    for (size_t i = 0; stored.birth[0] != '\0' && i < step->change_count; i++) {
        snprintf(claim, sizeof claim, "99999 %016" PRIx64, ++version);
        kv_items_put_text(&stored.items, ITEM_CLAIM, step->changes[i].name, claim);
    }
}

/* --- Reads ------------------------------------------------------------------------------------ */

static void read_item(enum kv_kind kind, const char *name, struct kv_items *found) {
    json_t *value = kv_item(&stored.items, kind, name);
    if (value != nullptr) {
        kv_items_put(found, kind, name, json_incref(value));
    }
}

static void read_range(enum kv_kind kind, const char *prefix, size_t max, struct kv_items *found) {
    const char *name;
    json_t *value;
    json_object_foreach(stored.items.of[kind], name, value) {
        if (max > 0 && strncmp(name, prefix, strlen(prefix)) == 0) {
            kv_items_put(found, kind, name, json_incref(value));
            max--;
        }
    }
}

static void read_asked(const struct kv_txn *txn, struct kv_items *found) {
    char id[LOCK_ID_DIGITS + 1];
    const char *name;
    json_t *value;
    for (enum kv_kind kind = 0; kind < ITEM_KINDS; kind++) {
        json_object_foreach(txn->reads.of[kind], name, value) {
            read_item(kind, name, found);
        }
    }
    for (size_t i = 0; i < txn->removal_count; i++) {
        read_range(ITEM_USE, lock_id_format(txn->removals[i].session, id),
                   world.layout.names_max + 1, found);
    }
}

void server_read_locks(uint64_t names, struct kv_items *found) {
    for (int i = 0; i < world.name_count; i++) {
        if ((names >> i & 1) != 0) {
            read_item(ITEM_LOCK, lock_names[i], found);
        }
    }
}

const char *server_claim(int name) {
    return kv_item_text(&stored.items, ITEM_CLAIM, lock_names[name]);
}

bool server_has_version(const char *text) {
    return text[0] != '\0' && strtoull(text, nullptr, 10) == version;
}

/* --- Writes ----------------------------------------------------------------------------------- */

static bool is_as_expected(const struct packet *packet, const struct kv_items *expected) {
    return !kv_items_are_empty(expected) && kv_items_match(&stored.items, expected) &&
           strcmp(packet->birth, stored.birth) == 0 &&
           (!packet->txn.same_version || server_has_version(packet->read_version));
}

static void set_at_least(enum kv_kind kind, const char *name, const char *text) {
    const char *old = kv_item_text(&stored.items, kind, name);
    if (old == nullptr || strcmp(old, text) < 0) {
        kv_items_put_text(&stored.items, kind, name, text);
    }
}

static void trace_changes(const struct kv_items *changes) {
    const char *name;
    json_t *value;
    for (enum kv_kind kind = 0; kind < ITEM_KINDS; kind++) {
        json_object_foreach(changes->of[kind], name, value) {
            trace_line("    %s/%s: %s", kv_kind_name(kind), name,
                       json_is_null(value) ? "deleted" : json_string_value(value));
        }
    }
}

static void write_items(const struct kv_items *changes) {
    uint64_t names = 0;
    const char *name;
    json_t *value;
    if (world.trace) {
        trace_changes(changes);
    }
    kv_items_apply(&stored.items, changes);
    version++;
    if (stored.birth[0] == '\0') {
        set_birth();
    }
    load_table();
    json_object_foreach(changes->of[ITEM_LOCK], name, value) {
        names |= UINT64_C(1) << NAME_OF(name);
        world.names[NAME_OF(name)].changed_ns = world.now_ns;
    }
    world.table.changed = kv_item(changes, ITEM_HEAD, HEAD_TABLE) != nullptr;
    backends_notify(names);
}

/* Does what etcd does with the transaction that store/etcd/lock_keys.c builds. */
static void finish_transaction(struct packet *packet) {
    const struct kv_txn *txn = &packet->txn;
    struct kv_items *found = &packet->answer.found.items;
    char token[KV_TOKEN_SIZE];
    const char *name;
    json_t *value;
    if (packet->answer.written) {
        if (kv_item(&txn->changes, ITEM_HEAD, HEAD_LEFT) != nullptr) {
            kv_items_drop(&stored.items, ITEM_CLAIM);
        }
        read_item(ITEM_HEAD, HEAD_TABLE, found);
        read_item(ITEM_HEAD, HEAD_TOKEN, found);
        if (txn->bid != 0) {
            set_at_least(ITEM_HEAD, HEAD_TOKEN, kv_token_format(txn->bid, token));
        }
    } else {
        if (is_as_expected(packet, &txn->renewal.expected) &&
            !kv_items_are_empty(&txn->renewal.changes)) {
            write_items(&txn->renewal.changes);
        }
        json_object_foreach(txn->claims.of[ITEM_CLAIM], name, value) {
            set_at_least(ITEM_CLAIM, name, json_string_value(value));
        }
        read_asked(txn, found);
    }
    if (txn->sessions) {
        read_range(ITEM_SESSION, "", SIZE_MAX, found);
    }
}

/* The API server reads the Lease, patches it, and starts over if it was changed in between. */
bool server_starts_over(struct packet *packet) {
    bool changed = packet->version != version;
    packet->version = version;
    return world.layout.whole && changed && is_as_expected(packet, &packet->txn.expected);
}

void server_execute(struct packet *packet) {
    const struct kv_txn *txn = &packet->txn;
    struct kv_answer *answer = &packet->answer;
    if (world.now_ns < packet->host->outrun_ns) {
        add_rival_claims(&packet->step);
    }
    answer->written = is_as_expected(packet, &txn->expected) && !world.refuses_writes;
    TRACE("server: request %" PRIu64 " of S%d %s", packet->number, packet->host->index,
          answer->written                      ? "is written"
          : kv_items_are_empty(&txn->expected) ? "reads"
                                               : "has a conflict");
    if (answer->written) {
        write_items(&txn->changes);
    }
    if (!world.layout.whole) {
        finish_transaction(packet);
    } else if (answer->written || kv_items_are_empty(&txn->expected)) {
        kv_items_merge(&answer->found.items, &stored.items);
    } else {
        packet->refused = true;
    }
    memcpy(answer->found.birth, stored.birth, sizeof stored.birth);
    snprintf(answer->found.version, sizeof answer->found.version, "%" PRIu64, version);
    memcpy(packet->server, stored.server, sizeof packet->server);
}
