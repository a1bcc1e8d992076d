#include "store/etcd/etcd.h"

#include "base/memory.h"
#include "base/parse.h"
#include "store/etcd/base64.h"
#include "store/etcd/lock_keys.h"
#include "store/etcd/transaction.h"
#include "store/etcd/url_import.h"
#include "store/kv/cas_lease.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int OPERATIONS_MAX = 128;  /* etcd's default for --max-txn-ops */
constexpr int RANGE_KEYS_MAX = 1400; /* so many of the longest records fit into a reply */

struct etcd_store {
    struct kv kv;
    struct etcd_gateway gateway;
    char root[ETCD_LOCK_ROOT_MAX]; /* of the named locks: PREFIX NAMESPACE "/_locks/" */
};

static struct etcd_store *etcd_of(struct kv *kv) {
    return (struct etcd_store *)kv;
}

static void post(struct kv_call *call, const char *path, json_t *body,
                 void (*done)(void *call, const struct rest_reply *reply)) {
    etcd_gateway_post(&etcd_of(call->kv)->gateway, call->kind, call->lane,
                      kv_rest_request(call, done), path, body);
}

/* --- Replies for leases and small records ----------------------------------------------------- */

static bool set_version(struct kv_view *view, const json_t *object, const char *name) {
    uint64_t revision;
    if (!rest_number(object, name, INT64_MAX, &revision) || revision == 0) {
        return false;
    }
    snprintf(view->version, sizeof view->version, "%" PRIu64, revision);
    return true;
}

/* `pair` is etcd's key and value; NULL: there is none. Returns false if it lacks its version. */
static bool add_pair(struct kv_view *view, const char *name, const json_t *pair) {
    char text[ETCD_VALUE_MAX];
    if (pair == nullptr) {
        return true;
    }
    size_t size = etcd_decode(rest_text(pair, "value"), text);
    kv_items_put(&view->items, ITEM_KEY, name, json_stringn_nocheck(text, size));
    snprintf(view->birth, sizeof view->birth, "%s", rest_text(pair, "create_revision"));
    return set_version(view, pair, "mod_revision");
}

/* Only a lease needs the version. */
static bool add_range(const struct kv_call *call, struct kv_view *view, const char *name,
                      const json_t *range) {
    const json_t *pair = json_array_get(json_object_get(range, "kvs"), 0);
    return range != nullptr && (add_pair(view, name, pair) || call->kind != CALL_LEASE);
}

static void report(struct kv_call *call, const struct rest_reply *reply, struct kv_answer *answer,
                   bool understood) {
    if (understood && !rest_failed(reply)) {
        answer->rerouted = reply->rerouted;
        kv_answered(call, answer);
    } else {
        kv_items_finish(&answer->found.items);
        kv_rest_failed(call, reply);
    }
}

static const char *first_name(const struct kv_call *call) {
    return json_object_iter_key(json_object_iter(call->txn->reads.of[ITEM_KEY]));
}

static void on_lease_read(void *call, const struct rest_reply *reply) {
    struct kv_answer answer = {.written = false};
    report(call, reply, &answer, add_range(call, &answer.found, first_name(call), reply->json));
}

static void on_range(void *context, const struct rest_reply *reply) {
    struct kv_call *call = context;
    struct kv_answer answer = {.more = json_is_true(json_object_get(reply->json, "more"))};
    const json_t *pairs = json_object_get(reply->json, "kvs");
    json_t *by_key = json_object();
    for (size_t i = 0; i < json_array_size(pairs); i++) {
        json_t *pair = json_array_get(pairs, i);
        int status = json_object_set(by_key, rest_text(pair, "key"), pair);
        assert(status == 0);
    }
    const char *name;
    json_t *unused;
    json_object_foreach(call->txn->reads.of[ITEM_KEY], name, unused) {
        json_t *key = etcd_key(&etcd_of(call->kv)->gateway, name);
        add_pair(&answer.found, name, json_object_get(by_key, json_string_value(key)));
        json_decref(key);
    }
    json_decref(by_key);
    report(call, reply, &answer, true);
}

/* The responses are in the order of the transaction's reads. */
static void on_keys_reply(void *context, const struct rest_reply *reply) {
    struct kv_call *call = context;
    const struct kv_txn *txn = call->txn;
    struct kv_answer answer = {.written =
                                   etcd_succeeded(reply) && !kv_items_are_empty(&txn->expected)};
    bool understood =
        !answer.written || call->kind != CALL_LEASE ||
        set_version(&answer.found, json_object_get(reply->json, "header"), "revision");
    if (answer.written && call->kind == CALL_LEASE &&
        kv_item_text(&txn->expected, ITEM_KEY, first_name(call)) == nullptr) {
        memcpy(answer.found.birth, answer.found.version, sizeof answer.found.birth);
    }
    size_t index = 0;
    const char *name;
    json_t *unused;
    json_object_foreach(txn->reads.of[ITEM_KEY], name, unused) {
        if (!answer.written || json_object_get(txn->changes.of[ITEM_KEY], name) == nullptr) {
            understood &= add_range(call, &answer.found, name, etcd_got(reply, index));
        }
        index++;
    }
    report(call, reply, &answer, understood || call->trial);
}

/* --- Requests for leases and small records ---------------------------------------------------- */

static void append(json_t *array, json_t *item) {
    int status = json_array_append_new(array, item);
    assert(status == 0);
}

static void add_conditions(json_t *conditions, const struct kv_call *call, json_t *key,
                           const char *expected) {
    if (call->trial) {
        /* etcd checks the rights for both branches, also if the conditions can never be met. */
        append(conditions, etcd_if_revision(key, "0"));
        append(conditions, etcd_if_revision(key, "1"));
        return;
    }
    /* A lease also compares its revision. That is not enough by itself, because revisions repeat
     * after a restore. */
    if (call->kind == CALL_LEASE && expected != nullptr) {
        append(conditions, etcd_if_revision(key, call->lease->record.version));
    }
    append(conditions, etcd_if_text(key, expected));
}

/* A nested transaction for each record would save the second request after a conflict, but etcd
 * does not check the rights and the quota for those. */
static void send_transaction(struct kv_call *call) {
    const struct kv_txn *txn = call->txn;
    json_t *conditions = json_array(), *then = json_array(), *otherwise = json_array();
    const char *name;
    json_t *unused;
    json_object_foreach(txn->reads.of[ITEM_KEY], name, unused) {
        json_t *key = etcd_key(&etcd_of(call->kv)->gateway, name);
        const json_t *change = json_object_get(txn->changes.of[ITEM_KEY], name);
        if (change != nullptr) {
            add_conditions(conditions, call, key, kv_item_text(&txn->expected, ITEM_KEY, name));
        }
        append(then, change != nullptr ? etcd_set(key, json_string_value(change)) : etcd_get(key));
        append(otherwise, etcd_get(key));
        json_decref(key);
    }
    post(call, "/v3/kv/txn", etcd_transaction(conditions, then, otherwise), on_keys_reply);
}

/* For more reads than a transaction takes: reads all keys from the first name to the last. */
static void send_range(struct kv_call *call) {
    const struct etcd_gateway *gateway = &etcd_of(call->kv)->gateway;
    const char *first = first_name(call), *last = first, *name;
    json_t *unused;
    json_object_foreach(call->txn->reads.of[ITEM_KEY], name, unused) {
        first = strcmp(name, first) < 0 ? name : first;
        last = strcmp(name, last) > 0 ? name : last;
    }
    char end[ETCD_VALUE_MAX];
    snprintf(end, sizeof end, "%s!", last); /* sorts before all longer names */
    post(call, "/v3/kv/range",
         json_pack("{so so si}", "key", etcd_key(gateway, first), "range_end",
                   etcd_key(gateway, end), "limit", RANGE_KEYS_MAX),
         on_range);
}

/* --- Named locks ------------------------------------------------------------------------------ */

/* A token that has expired is no reason to give up, nor is a password that is being rotated. */
static bool is_denied(const struct etcd_gateway *gateway, const struct rest_reply *reply) {
    if (gateway->password_may_change) {
        return false;
    }
    if (etcd_reply_wants_login(reply)) {
        return gateway->login.user[0] == '\0';
    }
    return reply->status >= 400 && reply->refused && !reply->overloaded && !reply->wrong_server;
}

static void on_locks_reply(void *context, const struct rest_reply *reply) {
    struct kv_call *call = context;
    const struct etcd_store *store = etcd_of(call->kv);
    struct kv_answer answer = {.written = etcd_succeeded(reply) &&
                                          !kv_items_are_empty(&call->txn->expected)};
    if (!rest_failed(reply) &&
        etcd_locks_parse(store->root, reply->json, &answer.found, &answer.more) > 0) {
        kv_answered(call, &answer);
        return;
    }
    struct rest_reply failure = *reply;
    failure.denied = is_denied(&store->gateway, reply);
    kv_rest_failed(call, &failure);
}

/* --- Watches ---------------------------------------------------------------------------------- */

static void report_locks(struct kv_watch *watch, const json_t *events) {
    size_t i = 0;
    do { /* the first message has no event */
        struct kv_view view = {.birth = ""};
        etcd_locks_parse_pair(etcd_of(watch->kv)->root,
                              json_object_get(json_array_get(events, i), "kv"), &view);
        kv_watch_saw(watch, &view);
    } while (++i < json_array_size(events));
}

static void report_lease(struct kv_watch *watch, const json_t *events) {
    const json_t *last = json_array_get(events, json_array_size(events) - 1);
    const json_t *pair = json_object_get(last, "kv");
    struct kv_view view = {.birth = ""};
    if (strcmp(rest_text(last, "type"), "DELETE") == 0 ||
        (pair != nullptr && add_pair(&view, watch->key, pair))) {
        kv_watch_saw(watch, &view);
    } else {
        kv_items_finish(&view.items);
    }
}

static void on_watch_message(void *context, const json_t *json) {
    struct kv_watch *watch = context;
    const json_t *result = json_object_get(json, "result");
    /* etcd leaves a cancelled watch open. */
    if (json_is_true(json_object_get(result, "canceled")) ||
        !etcd_gateway_trusts(&etcd_of(watch->kv)->gateway, result)) {
        const char *reason = rest_text(result, "cancel_reason");
        kv_rest_watch_failed(watch, reason[0] != '\0' ? reason : nullptr);
    } else if (watch->key == nullptr) {
        report_locks(watch, json_object_get(result, "events"));
    } else {
        report_lease(watch, json_object_get(result, "events"));
    }
}

/* The locks need no version. etcd says when a watch has begun, and the waiters then look again. */
static void *start_watch(struct kv_watch *watch, const char *version) {
    struct etcd_store *store = etcd_of(watch->kv);
    struct rest_request request = kv_rest_watch(watch, on_watch_message);
    if (watch->key == nullptr) {
        return etcd_gateway_post(
            &store->gateway, CALL_LOCKS, LANE_WORK, request, "/v3/watch",
            json_pack("{so}", "create_request", etcd_locks_watch(store->root)));
    }
    uint64_t revision;
    json_t *start = nullptr;
    if (parse_whole(version, strlen(version), INT64_MAX, &revision)) {
        start = json_sprintf("%" PRIu64, revision + 1);
    }
    return etcd_gateway_post(&store->gateway, CALL_LEASE, LANE_LEASE, request, "/v3/watch",
                             json_pack("{s{so so*}}", "create_request", "key",
                                       etcd_key(&store->gateway, watch->key), "start_revision",
                                       start));
}

/* --- The store -------------------------------------------------------------------------------- */

static void transact(struct kv_call *call) {
    const struct etcd_store *store = etcd_of(call->kv);
    if (call->kind == CALL_LOCKS) {
        post(call, "/v3/kv/txn", etcd_locks_transaction(store->root, call->txn, call->view->birth),
             on_locks_reply);
    } else if (call->kind == CALL_LEASE && kv_items_are_empty(&call->txn->changes)) {
        post(call, "/v3/kv/range",
             json_pack("{so}", "key", etcd_key(&store->gateway, first_name(call))), on_lease_read);
    } else if (json_object_size(call->txn->reads.of[ITEM_KEY]) > OPERATIONS_MAX) {
        send_range(call);
    } else {
        send_transaction(call);
    }
}

static void on_version(void *context, const struct rest_reply *reply) {
    struct etcd_store *store = context;
    const char *version = rest_text(reply->json, "etcdserver");
    kv_connected(&store->kv, store->gateway.target.base, version);
    if (strlen(version) == 5 && strcmp(version, "3.5.0") >= 0 && strcmp(version, "3.5.2") <= 0) {
        log_event(LOG_WARN, "configuration",
                  LOG_TEXT("text", "members of etcd 3.5.0 to 3.5.2 can lose writes in a crash, "
                                   "which allows two leaders; upgrade etcd"));
    }
}

static void on_connect(struct kv *kv) {
    struct rest_request request = kv_rest_version(kv, on_version);
    rest_send(etcd_of(kv)->gateway.rest, &request);
}

static void close_store(struct store *base) {
    etcd_gateway_close(&((struct etcd_store *)base)->gateway);
}

static void free_store(struct store *base) {
    etcd_gateway_finish(&((struct etcd_store *)base)->gateway);
    free(base);
}

static bool reload(struct store *base, const struct store_access *access, struct error *error) {
    return etcd_gateway_configure(&((struct etcd_store *)base)->gateway, access, error);
}

static void lock_space(const struct store *base, size_t election, char *text, size_t size) {
    const struct etcd_store *store = (const struct etcd_store *)base;
    text[0] = '\0';
    if (store->kv.server[0] != '\0') {
        snprintf(text, size, "%s/%s%s/%s", store->kv.server, store->gateway.url.prefix,
                 base->setup.namespace_, base->setup.elections[election]);
    }
}

static const struct kv_ops ops = {
    .transact = transact,
    .watch = start_watch,
    .cancel = kv_rest_cancel,
    .reload = reload,
    .lock_space = lock_space,
    .close = close_store,
    .free = free_store,
    .on_connect = on_connect,
    .layout = {.names_max = ETCD_LOCK_NAMES_MAX, .waiters_max = LOCK_WAITERS_MAX},
    .keys_max = OPERATIONS_MAX,
    .foreign = "the election's key has a value that gavel did not write; delete the key, or use "
               "another ?prefix=",
    .damaged = "the keys under _locks/head/ in this namespace have values that gavel did not "
               "write; delete all of _locks/, or use another ?prefix=",
};

static struct store *open_store(const struct store_setup *setup, struct error *error) {
    struct etcd_store *store = memory_zeroed(1, sizeof *store);
    struct error why;
    if (!etcd_gateway_configure(&store->gateway, &setup->access, &why)) {
        error_set(error, "--store %s", why.text);
        free(store);
        return nullptr;
    }
    int length = snprintf(store->root, sizeof store->root, "%s%s/" KV_LOCKS_KEY "/",
                          store->gateway.url.prefix, setup->namespace_);
    assert(length > 0 && (size_t)length < sizeof store->root);
    kv_init(&store->kv, &etcd_store_type, &ops, setup);
    etcd_gateway_start(&store->gateway, &store->kv);
    return &store->kv.base;
}

const struct store_type etcd_store_type = {
    .kind = "etcd",
    .url_form = "etcd://HOST[:PORT],HOST...; etcd:URL,URL...",
    .watches_max = KV_WATCHES_MAX,
    .on_exit = STORE_EXIT_EXPIRES,
    .import_url = etcd_url_import,
    .claims = etcd_url_claims,
    .parse = etcd_url_describe,
    .open = open_store,
    .lock_changes_max = ETCD_LOCK_CHANGES_MAX,
    .ops = &kv_store_ops,
};
