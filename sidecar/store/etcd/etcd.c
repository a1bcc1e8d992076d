#include "store/etcd/etcd.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/parse.h"
#include "store/etcd/gateway.h"
#include "store/etcd/value.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct etcd_store {
    struct cas_store cas;
    struct etcd_gateway gateway;
    struct cas_small small;
};

static struct etcd_store *store_of(const struct cas_slot *slot) {
    return (struct etcd_store *)slot->store;
}

/* --- Requests and replies --------------------------------------------------------------------- */

/* `record` is the name of a small record; NULL: the lock. */
static json_t *key_of(const struct etcd_store *store, const char *election, const char *record) {
    char key[ETCD_VALUE_MAX];
    (void)snprintf(key, sizeof key, "%s%s/%s%s%s", store->gateway.url.prefix,
                   store->cas.setup.namespace_, election, record != NULL ? "/" : "",
                   record != NULL ? record : "");
    return etcd_encode(key);
}

static struct rest_call *post(struct etcd_store *store, struct rest_request request,
                              const char *path, json_t *body) {
    assert(body != NULL);
    request.method = "POST";
    request.path = path;
    request.body = body;
    return rest_send(store->gateway.rest, &request);
}

static void send_range(struct etcd_store *store, struct rest_request request, json_t *key) {
    (void)post(store, request, "/v3/kv/range", json_pack("{so}", "key", key));
}

/*
 * Replaces `expected` with `text`, or else reads the key. NULL stands for no key. `revision` must
 * match too, unless it is NULL. It is not enough by itself, because revisions repeat after a
 * restore. Mind the spelling: etcd ignores unknown members, and would then write unconditionally.
 */
static void send_swap(struct etcd_store *store, struct rest_request request, json_t *key,
                      const char *revision, const char *expected, const char *text) {
    json_t *by_revision = NULL, *by_value = NULL;
    if (expected == NULL || revision != NULL) {
        by_revision = json_pack("{ss sO ss}", "target", "MOD", "key", key, "mod_revision",
                                expected != NULL ? revision : "0");
        assert(by_revision != NULL);
    }
    if (expected != NULL) {
        by_value =
            json_pack("{ss sO so}", "target", "VALUE", "key", key, "value", etcd_encode(expected));
        assert(by_value != NULL);
    }
    json_t *change = text != NULL ? json_pack("{s{sO so}}", "request_put", "key", key, "value",
                                              etcd_encode(text))
                                  : json_pack("{s{sO}}", "request_delete_range", "key", key);
    (void)post(store, request, "/v3/kv/txn",
               json_pack("{s[o*o*] s[o] s[{s{so}}]}", "compare", by_revision, by_value, "success",
                         change, "failure", "request_range", "key", key));
}

static bool has_succeeded(const struct rest_reply *reply) {
    return !rest_failed(reply) && json_is_true(json_object_get(reply->json, "succeeded"));
}

/* Finds the key in the reply to a range, or to a swap that was refused; NULL: there is none. */
static bool find_key(const struct rest_reply *reply, bool swap, const json_t **pair) {
    const json_t *range = reply->json;
    if (swap) {
        range = json_object_get(json_array_get(json_object_get(range, "responses"), 0),
                                "response_range");
    }
    *pair = json_array_get(json_object_get(range, "kvs"), 0);
    return !rest_failed(reply) && json_is_object(range);
}

/* --- The lock --------------------------------------------------------------------------------- */

static bool set_version(struct cas_record *record, const json_t *object, const char *name) {
    uint64_t revision;
    if (!rest_number(object, name, INT64_MAX, &revision) || revision == 0) {
        return false;
    }
    (void)snprintf(record->version, sizeof record->version, "%" PRIu64, revision);
    return true;
}

static bool parse_pair(const json_t *pair, struct cas_record *record) {
    char text[ETCD_VALUE_MAX];
    size_t size = etcd_decode(rest_text(pair, "value"), text);
    etcd_value_parse(text, size, record);
    return set_version(record, pair, "mod_revision");
}

static void report_record(struct cas_slot *slot, const struct rest_reply *reply, bool swap) {
    struct cas_record record = {.state = CAS_ABSENT};
    const json_t *pair;
    if (find_key(reply, swap, &pair) && (pair == NULL || parse_pair(pair, &record))) {
        cas_slot_answered(slot, &record, false);
    } else {
        cas_slot_failed(slot, reply);
    }
}

static void on_read(void *slot, const struct rest_reply *reply) {
    report_record(slot, reply, false);
}

static void read_lock(struct cas_slot *slot) {
    struct etcd_store *store = store_of(slot);
    send_range(store, cas_slot_request(slot, on_read), key_of(store, slot->name, NULL));
}

static void on_written(void *context, const struct rest_reply *reply) {
    struct cas_slot *slot = context;
    struct cas_record record = slot->writing;
    if (has_succeeded(reply) &&
        set_version(&record, json_object_get(reply->json, "header"), "revision")) {
        cas_slot_answered(slot, &record, true);
    } else {
        report_record(slot, reply, true);
    }
}

static void write_lock(struct cas_slot *slot) {
    struct etcd_store *store = store_of(slot);
    const struct cas_record *current = &slot->lock.record;
    char expected[ETCD_VALUE_MAX], text[ETCD_VALUE_MAX];
    send_swap(store, cas_slot_request(slot, on_written), key_of(store, slot->name, NULL),
              current->version,
              current->state != CAS_ABSENT ? etcd_value_format(current, expected) : NULL,
              etcd_value_format(&slot->writing, text));
}

static void on_watch_message(void *context, const json_t *json) {
    struct cas_slot *slot = context;
    const json_t *result = json_object_get(json, "result");
    /* etcd leaves a cancelled watch open. */
    if (json_is_true(json_object_get(result, "canceled")) ||
        !etcd_gateway_trusts(&store_of(slot)->gateway, result)) {
        const char *reason = rest_text(result, "cancel_reason");
        cas_slot_watch_failed(slot, reason[0] != '\0' ? reason : NULL);
        return;
    }
    const json_t *events = json_object_get(result, "events");
    const json_t *last = json_array_get(events, json_array_size(events) - 1);
    struct cas_record record = {.state = CAS_ABSENT};
    if (strcmp(rest_text(last, "type"), "DELETE") == 0 ||
        parse_pair(json_object_get(last, "kv"), &record)) {
        cas_slot_watched(slot, &record);
    }
}

static struct rest_call *watch_lock(struct cas_slot *slot, const char *version,
                                    struct rest_request *request) {
    struct etcd_store *store = store_of(slot);
    uint64_t revision;
    json_t *start = NULL;
    if (parse_whole(version, strlen(version), INT64_MAX, &revision)) {
        start = json_sprintf("%" PRIu64, revision + 1);
    }
    request->message = on_watch_message;
    return post(store, *request, "/v3/watch",
                json_pack("{s{so so*}}", "create_request", "key", key_of(store, slot->name, NULL),
                          "start_revision", start));
}

/* --- Small records ---------------------------------------------------------------------------- */

static void on_small_reply(void *context, const struct rest_reply *reply) {
    struct etcd_store *store = context;
    bool swap = store->small.request.op == OP_REPLACE;
    char text[ETCD_VALUE_MAX];
    const json_t *pair;
    if (swap && has_succeeded(reply)) {
        cas_small_answered(&store->cas, &store->small, true, NULL, 0);
    } else if (find_key(reply, swap, &pair)) {
        size_t size = etcd_decode(rest_text(pair, "value"), text);
        cas_small_answered(&store->cas, &store->small, false, pair != NULL ? text : NULL, size);
    } else {
        cas_small_failed(&store->cas, &store->small, reply);
    }
}

static void submit_small(struct cas_store *cas, const struct store_request *request) {
    struct etcd_store *store = (struct etcd_store *)cas;
    store->small = (struct cas_small){.request = *request, .sent = clock_now()};
    struct rest_request call = {.deadline_ns = store->small.sent.boot_ns + request->timeout_ns,
                                .backs_off = true,
                                .done = on_small_reply,
                                .context = store};
    json_t *key = key_of(store, cas->setup.elections[request->election], request->record);
    if (request->op == OP_READ) {
        send_range(store, call, key);
    } else {
        send_swap(store, call, key, NULL, request->expected, request->text);
    }
}

/* --- The store -------------------------------------------------------------------------------- */

static void on_version(void *context, const struct rest_reply *reply) {
    struct etcd_store *store = context;
    const char *version = rest_text(reply->json, "etcdserver");
    cas_store_connected(&store->cas, store->gateway.target.base, version);
    if (strlen(version) == 5 && strcmp(version, "3.5.0") >= 0 && strcmp(version, "3.5.2") <= 0) {
        log_event(LOG_WARN, "configuration",
                  LOG_TEXT("text", "members of etcd 3.5.0 to 3.5.2 can lose writes in a crash, "
                                   "which allows two leaders; upgrade etcd"));
    }
}

static void ask_version(struct cas_store *cas, struct rest_request *request) {
    request->done = on_version;
    (void)rest_send(((struct etcd_store *)cas)->gateway.rest, request);
}

static void close_store(struct cas_store *cas) {
    rest_close(((struct etcd_store *)cas)->gateway.rest);
}

static void free_store(struct cas_store *cas) {
    etcd_gateway_finish(&((struct etcd_store *)cas)->gateway);
    free(cas);
}

static const struct cas_backend backend = {
    .read = read_lock,
    .write = write_lock,
    .watch = watch_lock,
    .submit_small = submit_small,
    .ask_version = ask_version,
    .close = close_store,
    .free = free_store,
    .foreign = "the election's key has a value that gavel did not write; delete the key, or use "
               "another ?prefix=",
};

static struct store *open_store(const struct store_setup *setup, struct error *error) {
    struct etcd_store *store = memory_zeroed(1, sizeof *store);
    struct error why;
    if (!etcd_gateway_configure(&store->gateway, &setup->access, &why)) {
        error_set(error, "--store %s", why.text);
        free(store);
        return NULL;
    }
    cas_store_init(&store->cas, &etcd_store_ops, &backend, setup);
    etcd_gateway_start(&store->gateway, &store->cas);
    return &store->cas.base;
}

static bool reload(struct store *base, const struct store_access *access, struct error *error) {
    return etcd_gateway_configure(&((struct etcd_store *)base)->gateway, access, error);
}

static void lock_space(const struct store *base, size_t election, char *text, size_t size) {
    const struct etcd_store *store = (const struct etcd_store *)base;
    const struct cas_store *cas = &store->cas;
    text[0] = '\0';
    if (cas->server[0] != '\0') {
        (void)snprintf(text, size, "%s/%s%s/%s", cas->server, store->gateway.url.prefix,
                       cas->setup.namespace_, cas->setup.elections[election]);
    }
}

const struct store_ops etcd_store_ops = {
    .kind = "etcd",
    .url_form = "etcd://HOST[:PORT],HOST..., etcd:URL,URL...",
    .records = true,
    .on_exit = STORE_EXIT_EXPIRES,
    .claims = etcd_url_claims,
    .parse = etcd_url_describe,
    .open = open_store,
    .submit = cas_store_submit,
    .reload = reload,
    .lock_space = lock_space,
    .close = cas_store_close,
};
