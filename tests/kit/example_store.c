/*
 * A complete store on kv_ops, with elections, jobs, members and named locks. Copy it to start a new
 * one, and replace the calls of example_server.h with those of your server's client.
 *
 * The bucket NAMESPACE has the keys of small records. An election's key needs a version of its own,
 * so it is alone in the bucket NAMESPACE/ELECTION. The bucket NAMESPACE/_locks has the table of
 * named locks, with a key KIND/NAME for each item.
 */
#include "kit/example_store.h"

#include "base/memory.h"
#include "base/parse.h"
#include "kit/example_server.h"
#include "store/kv/cas_lease.h"
#include "store/kv/kv.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define URL "example:"

struct example_store {
    struct kv kv; /* the first member */
    struct example_client client;
};

static struct example_client *client_of(struct kv *kv) {
    return &((struct example_store *)kv)->client;
}

/* --- From items to keys, and back ------------------------------------------------------------- */

/* `key` is an election or KV_LOCKS_KEY; NULL: the small records. */
static void name_bucket(struct example_request *request, const struct kv *kv, const char *key) {
    snprintf(request->bucket, sizeof request->bucket, "%s%s%s", kv->base.setup.namespace_,
             key != nullptr ? "/" : "", key != nullptr ? key : "");
}

static const char *bucket_key(const struct kv_call *call) {
    if (call->kind == CALL_LEASE) {
        return call->kv->base.setup.elections[call->lease->request.election];
    }
    return call->kind == CALL_LOCKS ? KV_LOCKS_KEY : nullptr;
}

static json_t *format_items(const struct kv_items *items) {
    json_t *keys = items->of[ITEM_KEY] != nullptr ? json_copy(items->of[ITEM_KEY]) : json_object();
    const char *name;
    json_t *value;
    for (enum kv_kind kind = 0; kind < ITEM_KINDS; kind++) {
        json_object_foreach(items->of[kind], name, value) {
            char key[EXAMPLE_NAME_MAX];
            snprintf(key, sizeof key, "%s/%s", kv_kind_name(kind), name);
            json_object_set(keys, key, value);
        }
    }
    return keys;
}

/* Other programs may write to the bucket too, so this skips keys that gavel would not choose. */
static void parse_table_item(struct kv_items *items, const char *key, json_t *value) {
    for (enum kv_kind kind = 0; kind < ITEM_KINDS; kind++) {
        size_t length = strlen(kv_kind_name(kind));
        if (strncmp(key, kv_kind_name(kind), length) == 0 && key[length] == '/' &&
            kv_name_is_valid(kind, key + length + 1, strlen(key + length + 1))) {
            kv_items_put(items, kind, key + length + 1, json_incref(value));
        }
    }
}

/* A view may have more items than were asked for. */
static struct kv_view parse_bucket(const struct example_reply *reply, bool table) {
    struct kv_view view = {.birth = ""};
    const char *key;
    json_t *value;
    json_object_foreach(reply->values, key, value) {
        if (table) {
            parse_table_item(&view.items, key, value);
        } else {
            kv_items_put(&view.items, ITEM_KEY, key, json_incref(value));
        }
    }
    snprintf(view.birth, sizeof view.birth, "%" PRId64, reply->created);
    snprintf(view.version, sizeof view.version, "%" PRId64, reply->modified);
    return view;
}

/* 0 if there is none. */
static int64_t parse_revision(const char *text) {
    uint64_t revision;
    return parse_whole(text, strlen(text), INT64_MAX, &revision) ? (int64_t)revision : 0;
}

/* --- Transactions ----------------------------------------------------------------------------- */

static void on_reply(void *context, const struct example_reply *reply) {
    struct kv_call *call = context;
    if (reply->status == EXAMPLE_TIMEOUT) {
        kv_failed(call, &(struct store_event){.reply.reason = REASON_STORE_UNREACHABLE,
                                              .text = "the example server did not reply in time"});
    } else if (reply->status == EXAMPLE_CONFLICT) {
        kv_refused(call, "a condition was not met");
    } else {
        struct kv_answer answer = {.found = parse_bucket(reply, call->kind == CALL_LOCKS),
                                   .written = !kv_items_are_empty(&call->txn->expected)};
        kv_answered(call, &answer);
    }
}

/* The server has no logins, so a trial only reads, like any transaction that expects nothing. */
static void transact(struct kv_call *call) {
    const struct kv_txn *txn = call->txn;
    struct example_request request = {
        .deadline_ns = call->deadline_ns, .done = on_reply, .context = call};
    name_bucket(&request, call->kv, bucket_key(call));
    if (!kv_items_are_empty(&txn->expected)) {
        request.expected = format_items(&txn->expected);
        request.changes = format_items(&txn->changes);
        if (call->kind == CALL_LEASE) {
            request.if_modified = parse_revision(call->lease->record.version);
        } else if (call->kind == CALL_LOCKS) {
            request.if_created = parse_revision(call->view->birth);
            request.if_modified = txn->same_version ? parse_revision(call->view->version) : 0;
        }
    }
    example_send(client_of(call->kv), &request);
}

/* --- Watches ---------------------------------------------------------------------------------- */

static void on_change(void *context, const struct example_reply *reply) {
    struct kv_watch *watch = context;
    struct kv_view view = parse_bucket(reply, watch->key == nullptr);
    kv_watch_saw(watch, &view);
}

static void *start_watch(struct kv_watch *watch, const char *version) {
    struct example_request request = {.watches = true, .done = on_change, .context = watch};
    (void)version; /* the first reply shows the current state, so no change is missed */
    name_bucket(&request, watch->kv, watch->key != nullptr ? watch->key : KV_LOCKS_KEY);
    return example_send(client_of(watch->kv), &request);
}

/* --- The store -------------------------------------------------------------------------------- */

static bool claims(const char *url) {
    return strncmp(url, URL, strlen(URL)) == 0;
}

static bool parse(const char *url, struct store_url *parsed, struct error *error) {
    *parsed = (struct store_url){.shown = URL};
    if (strcmp(url, URL) != 0) {
        error_set(error, "is not valid; use " URL);
        return false;
    }
    return true;
}

/* A real store would use the new login here, and refuse a URL that leads to other locks. */
static bool reload(struct store *, const struct store_access *access, struct error *error) {
    struct store_url parsed;
    return parse(access->url, &parsed, error);
}

static void lock_space(const struct store *store, size_t election, char *text, size_t size) {
    snprintf(text, size, URL "%s/%s", store->setup.namespace_, store->setup.elections[election]);
}

static void on_connect(struct kv *kv) {
    kv_connected(kv, "memory", "1");
}

static void close_store(struct store *store) {
    example_client_close(client_of((struct kv *)store));
}

static void free_store(struct store *store) {
    example_client_finish(client_of((struct kv *)store));
    free(store);
}

static const struct kv_ops ops = {
    .transact = transact,
    .watch = start_watch,
    .cancel = example_cancel,
    .reload = reload,
    .lock_space = lock_space,
    .close = close_store,
    .free = free_store,
    .on_connect = on_connect,
    /* The simplest layout: each reply has the whole table, which must therefore stay small. */
    .layout = {.whole = true, .items_max = 200, .waiters_max = LOCK_WAITERS_MAX},
    .foreign = "the election's key has a value that gavel did not write; delete the key",
    .damaged = "the bucket " KV_LOCKS_KEY " has values that gavel did not write; delete it",
};

static struct store *open_store(const struct store_setup *setup, struct error *error) {
    struct store_url parsed;
    if (!parse(setup->access.url, &parsed, error)) {
        return nullptr;
    }
    struct example_store *store = memory_zeroed(1, sizeof *store);
    kv_init(&store->kv, &example_store_type, &ops, setup);
    /* If another server can take its place, set its id before each kv_answered() instead. */
    kv_set_server(&store->kv, "example");
    example_client_init(&store->client, setup->loop, &store->kv.base.handles);
    return &store->kv.base;
}

const struct store_type example_store_type = {
    .kind = "example",
    .url_form = URL,
    .watches_max = KV_WATCHES_MAX,
    .lock_changes_max = 32, /* so that a step fits into one transaction */
    .no_user = "has no effect on the example store; omit it",
    .claims = claims,
    .parse = parse,
    .open = open_store,
    .ops = &kv_store_ops,
};
