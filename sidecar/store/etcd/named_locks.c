#include "store/etcd/named_locks.h"

#include "store/etcd/keys.h"

#include <stdio.h>

/* A token that has expired is no reason to give up. */
static bool is_denied(const struct etcd_gateway *gateway, const struct rest_reply *reply) {
    if (etcd_reply_wants_login(reply)) {
        return gateway->login.user[0] == '\0';
    }
    return reply->status >= 400 && reply->refused && !reply->overloaded && !reply->wrong_server;
}

static void on_reply(void *context, const struct rest_reply *reply) {
    struct kv_call *call = context;
    const struct etcd_locks *locks = (const struct etcd_locks *)call->kv;
    struct kv_answer answer = {.written = etcd_succeeded(reply) &&
                                          !kv_items_are_empty(&call->txn->expected)};
    if (!rest_failed(reply) &&
        etcd_locks_parse(locks->root, reply->json, &answer.found, &answer.more) > 0) {
        kv_answered(call, &answer);
        return;
    }
    struct rest_reply failure = *reply;
    failure.denied = is_denied(locks->gateway, reply);
    kv_rest_failed(call, &failure);
}

static void transact(struct kv_call *call) {
    const struct etcd_locks *locks = (const struct etcd_locks *)call->kv;
    (void)etcd_gateway_post_named(
        locks->gateway, kv_rest_request(call, on_reply), "/v3/kv/txn",
        etcd_locks_transaction(locks->root, call->txn, call->view->birth));
}

static void on_watch_message(void *context, const json_t *json) {
    struct kv_watch *watch = context;
    const struct etcd_locks *locks = (const struct etcd_locks *)watch->kv;
    const json_t *result = json_object_get(json, "result");
    if (json_is_true(json_object_get(result, "canceled")) ||
        !etcd_gateway_trusts(locks->gateway, result)) {
        kv_watch_stop(watch);
        return;
    }
    const json_t *events = json_object_get(result, "events");
    size_t i = 0;
    do { /* the first message has no event */
        struct kv_view view = {.birth = ""};
        etcd_locks_parse_pair(locks->root, json_object_get(json_array_get(events, i), "kv"), &view);
        kv_watch_saw(watch, &view);
    } while (++i < json_array_size(events));
}

static void *start_watch(struct kv_watch *watch, const char *version) {
    const struct etcd_locks *locks = (const struct etcd_locks *)watch->kv;
    (void)version; /* etcd says when a watch has begun, and the waiters then look again */
    return etcd_gateway_post_named(
        locks->gateway, kv_rest_watch(watch, on_watch_message), "/v3/watch",
        json_pack("{so}", "create_request", etcd_locks_watch(locks->root)));
}

static const struct kv_ops ops = {
    .transact = transact,
    .watch = start_watch,
    .cancel = kv_rest_cancel,
    .layout = {.names_max = ETCD_LOCK_NAMES_MAX, .waiters_max = LOCK_WAITERS_MAX},
    .damaged = "the keys under _locks/head/ in this namespace have values that gavel did not "
               "write; delete all of _locks/, or use another ?prefix=",
};

void etcd_locks_init(struct etcd_locks *locks, struct etcd_gateway *gateway) {
    int length = snprintf(locks->root, sizeof locks->root, "%s%s/" ETCD_LOCKS_FOLDER "/",
                          gateway->url.prefix, gateway->store->setup.namespace_);
    assert(length > 0 && (size_t)length < sizeof locks->root);
    locks->gateway = gateway;
    struct cas_store *store = gateway->store;
    kv_init(&locks->kv, &ops, &store->setup, &store->handles, store->server);
}
