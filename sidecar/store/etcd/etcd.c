#include "store/etcd/etcd.h"

#include "base/memory.h"
#include "base/parse.h"
#include "store/etcd/keys.h"
#include "store/etcd/named_locks.h"
#include "store/etcd/paste.h"
#include "store/etcd/small_record.h"
#include "store/etcd/value.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct etcd_store {
    struct cas_store cas;
    struct etcd_gateway gateway;
    struct etcd_records records;
    struct etcd_locks locks;
};

static struct etcd_gateway *gateway_of(const struct cas_slot *slot) {
    return &((struct etcd_store *)slot->store)->gateway;
}

static json_t *key_of(const struct cas_slot *slot) {
    return etcd_key(gateway_of(slot), slot->name, NULL);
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

static void report_record(struct cas_slot *slot, const struct rest_reply *reply,
                          const json_t *range) {
    struct cas_record record = {.state = CAS_ABSENT};
    const json_t *pair = json_array_get(json_object_get(range, "kvs"), 0);
    if (!rest_failed(reply) && range != NULL && (pair == NULL || parse_pair(pair, &record))) {
        cas_slot_answered(slot, reply, &record, false);
    } else {
        cas_slot_failed(slot, reply);
    }
}

static void on_read(void *slot, const struct rest_reply *reply) {
    report_record(slot, reply, reply->json);
}

static void read_lock(struct cas_slot *slot) {
    (void)etcd_gateway_post(gateway_of(slot), cas_slot_request(slot, on_read), "/v3/kv/range",
                            json_pack("{so}", "key", key_of(slot)));
}

static void on_written(void *context, const struct rest_reply *reply) {
    struct cas_slot *slot = context;
    struct cas_record record = slot->lock.writing;
    if (etcd_succeeded(reply) &&
        set_version(&record, json_object_get(reply->json, "header"), "revision")) {
        cas_slot_answered(slot, reply, &record, true);
    } else {
        report_record(slot, reply, etcd_got(reply, 0));
    }
}

static void write_lock(struct cas_slot *slot) {
    const struct cas_record *current = &slot->lock.record;
    char expected[ETCD_VALUE_MAX], text[ETCD_VALUE_MAX];
    json_t *key = key_of(slot);
    /* The revision is not enough by itself, because revisions repeat after a restore. */
    json_t *conditions = current->state == CAS_ABSENT
                             ? json_pack("[o]", etcd_if_text(key, NULL))
                             : json_pack("[oo]", etcd_if_revision(key, current->version),
                                         etcd_if_text(key, etcd_value_format(current, expected)));
    json_t *change = json_pack("[o]", etcd_set(key, etcd_value_format(&slot->lock.writing, text)));
    (void)etcd_gateway_post(gateway_of(slot), cas_slot_write(slot, on_written), "/v3/kv/txn",
                            etcd_transaction(conditions, change, json_pack("[o]", etcd_get(key))));
    json_decref(key);
}

static void on_watch_message(void *context, const json_t *json) {
    struct cas_slot *slot = context;
    const json_t *result = json_object_get(json, "result");
    /* etcd leaves a cancelled watch open. */
    if (json_is_true(json_object_get(result, "canceled")) ||
        !etcd_gateway_trusts(gateway_of(slot), result)) {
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
    uint64_t revision;
    json_t *start = NULL;
    if (parse_whole(version, strlen(version), INT64_MAX, &revision)) {
        start = json_sprintf("%" PRIu64, revision + 1);
    }
    request->message = on_watch_message;
    return etcd_gateway_post(
        gateway_of(slot), *request, "/v3/watch",
        json_pack("{s{so so*}}", "create_request", "key", key_of(slot), "start_revision", start));
}

/* --- The store -------------------------------------------------------------------------------- */

static void submit_batch(struct store *base, struct store_batch *batch) {
    etcd_records_submit(&((struct etcd_store *)base)->records, batch);
}

static void submit_lock_step(struct store *base, struct lock_step *step) {
    kv_submit(&((struct etcd_store *)base)->locks.kv, step);
}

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
    kv_close(&((struct etcd_store *)cas)->locks.kv);
    etcd_gateway_close(&((struct etcd_store *)cas)->gateway);
}

static void free_store(struct cas_store *cas) {
    kv_finish(&((struct etcd_store *)cas)->locks.kv);
    etcd_records_finish(&((struct etcd_store *)cas)->records);
    etcd_gateway_finish(&((struct etcd_store *)cas)->gateway);
    free(cas);
}

static const struct cas_backend backend = {
    .read = read_lock,
    .write = write_lock,
    .watch = watch_lock,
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
    cas_store_init(&store->cas, &etcd_store_type, &backend, setup);
    etcd_gateway_start(&store->gateway, &store->cas);
    store->records.gateway = &store->gateway;
    etcd_locks_init(&store->locks, &store->gateway);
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

static const struct store_ops ops = {
    .submit = cas_store_submit,
    .submit_batch = submit_batch,
    .submit_lock_step = submit_lock_step,
    .reload = reload,
    .lock_space = lock_space,
    .close_alone = cas_store_close,
};

const struct store_type etcd_store_type = {
    .kind = "etcd",
    .url_form = "etcd://HOST[:PORT],HOST..., etcd:URL,URL...",
    .watches_max = CAS_WATCHES_MAX,
    .on_exit = STORE_EXIT_EXPIRES,
    .from_paste = etcd_from_paste,
    .claims = etcd_url_claims,
    .parse = etcd_url_describe,
    .open = open_store,
    .lock_changes_max = ETCD_LOCK_CHANGES_MAX,
    .ops = &ops,
};
