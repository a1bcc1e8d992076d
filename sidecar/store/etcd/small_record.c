#include "store/etcd/small_record.h"

#include "base/clock.h"
#include "base/memory.h"
#include "store/etcd/keys.h"
#include "store/etcd/value.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define OPERATIONS_MAX 128  /* etcd's default for --max-txn-ops */
#define RANGE_KEYS_MAX 1400 /* so many of the longest records fit into a reply */

struct pending {
    struct list_link link;
    struct etcd_records *records;
    struct store_batch *batch;
    char server[SERVER_ID_MAX];  /* of the results so far */
    size_t sent[OPERATIONS_MAX]; /* the records in the current transaction */
    size_t sent_count;
    char (*found)[ETCD_VALUE_MAX]; /* one for each record */
};

static void send_transaction(struct pending *pending);

static json_t *key_of(const struct pending *pending, const char *name) {
    const struct etcd_gateway *gateway = pending->records->gateway;
    return etcd_key(gateway, gateway->store->setup.elections[pending->batch->election], name);
}

static void destroy(struct pending *pending) {
    list_remove(&pending->records->pending, &pending->link);
    free(pending->found);
    free(pending);
}

static void finish(struct pending *pending, const struct rest_reply *failure) {
    struct store_batch *batch = pending->batch;
    struct store_event event = cas_batch_ended(pending->records->gateway->store, batch, failure);
    batch->done(batch, &event);
    destroy(pending);
}

/* Finishes the batch and returns false if the reply cannot be used. */
static bool check_reply(struct pending *pending, const struct rest_reply *reply) {
    const char *server = pending->records->gateway->store->server;
    if (rest_failed(reply)) {
        finish(pending, reply);
        return false;
    }
    if (pending->server[0] != '\0' && strcmp(pending->server, server) != 0) {
        finish(pending, &(struct rest_reply){.problem = {"the cluster's id has just changed"}});
        return false;
    }
    memcpy(pending->server, server, SERVER_ID_MAX);
    return true;
}

/* `pair` is the record's key and value; NULL: there is none. A replace that finds what it expects
 * gets no result yet. */
static void set_found(struct pending *pending, size_t index, const json_t *pair) {
    struct store_record *record = &pending->batch->records[index];
    size_t size = etcd_decode(rest_text(pair, "value"), pending->found[index]);
    if (store_record_set_found(record, pair != NULL ? pending->found[index] : NULL, size) &&
        record->replace && store_record_is_same(record->found, record->expected)) {
        record->result = RECORD_UNKNOWN;
        record->found = NULL;
    }
}

static void post(struct pending *pending, const char *path, json_t *body,
                 void (*done)(void *context, const struct rest_reply *reply)) {
    struct rest_request request = cas_batch_request(pending->batch, done, pending);
    if (store_batch_is_advice(pending->batch)) {
        etcd_gateway_post_advice(pending->records->gateway, request, path, body);
    } else {
        (void)etcd_gateway_post(pending->records->gateway, request, path, body);
    }
}

/* --- Transactions ----------------------------------------------------------------------------- */

static void on_transaction(void *context, const struct rest_reply *reply) {
    struct pending *pending = context;
    bool progress = false;
    if (!check_reply(pending, reply)) {
        return;
    }
    for (size_t i = 0; i < pending->sent_count; i++) {
        struct store_record *record = &pending->batch->records[pending->sent[i]];
        const json_t *range = etcd_got(reply, i);
        if (record->replace && etcd_succeeded(reply)) {
            record->result = RECORD_WRITTEN;
        } else if (range != NULL) {
            set_found(pending, pending->sent[i], json_array_get(json_object_get(range, "kvs"), 0));
        }
        progress = progress || record->result != RECORD_UNKNOWN;
    }
    if (progress) {
        send_transaction(pending);
    } else {
        finish(pending, reply);
    }
}

static void append(json_t *array, json_t *item) {
    int status = json_array_append_new(array, item);
    assert(status == 0);
}

/* Sends the next records that have no result, or finishes the batch. */
static void send_transaction(struct pending *pending) {
    const struct store_batch *batch = pending->batch;
    pending->sent_count = 0;
    for (size_t i = 0; i < batch->count && pending->sent_count < OPERATIONS_MAX; i++) {
        if (batch->records[i].result == RECORD_UNKNOWN) {
            pending->sent[pending->sent_count++] = i;
        }
    }
    if (pending->sent_count == 0) {
        finish(pending, NULL);
        return;
    }
    json_t *conditions = json_array(), *then = json_array(), *otherwise = json_array();
    for (size_t i = 0; i < pending->sent_count; i++) {
        const struct store_record *record = &batch->records[pending->sent[i]];
        json_t *key = key_of(pending, record->name);
        if (record->replace) {
            append(conditions, etcd_if_text(key, record->expected));
        }
        append(then, record->replace ? etcd_set(key, record->text) : etcd_get(key));
        append(otherwise, etcd_get(key));
        json_decref(key);
    }
    post(pending, "/v3/kv/txn", etcd_transaction(conditions, then, otherwise), on_transaction);
}

/* --- More reads than a transaction takes ------------------------------------------------------ */

static void on_range(void *context, const struct rest_reply *reply) {
    struct pending *pending = context;
    if (!check_reply(pending, reply)) {
        return;
    }
    bool complete = !json_is_true(json_object_get(reply->json, "more"));
    const json_t *pairs = json_object_get(reply->json, "kvs");
    json_t *by_key = json_object();
    for (size_t i = 0; i < json_array_size(pairs); i++) {
        json_t *pair = json_array_get(pairs, i);
        int status = json_object_set(by_key, rest_text(pair, "key"), pair);
        assert(status == 0);
    }
    for (size_t i = 0; i < pending->batch->count; i++) {
        json_t *key = key_of(pending, pending->batch->records[i].name);
        const json_t *pair = json_object_get(by_key, json_string_value(key));
        if (pair != NULL || complete) {
            set_found(pending, i, pair);
        }
        json_decref(key);
    }
    json_decref(by_key);
    send_transaction(pending);
}

/* Reads all keys from the batch's first name to its last. */
static void send_range(struct pending *pending) {
    const struct store_batch *batch = pending->batch;
    const char *first = batch->records[0].name, *last = first;
    for (size_t i = 1; i < batch->count; i++) {
        const char *name = batch->records[i].name;
        first = strcmp(name, first) < 0 ? name : first;
        last = strcmp(name, last) > 0 ? name : last;
    }
    char end[STORE_RECORD_NAME_MAX + 2];
    (void)snprintf(end, sizeof end, "%s!", last); /* sorts before all longer names */
    post(pending, "/v3/kv/range",
         json_pack("{so so si}", "key", key_of(pending, first), "range_end", key_of(pending, end),
                   "limit", RANGE_KEYS_MAX),
         on_range);
}

/* --- Batches ---------------------------------------------------------------------------------- */

static void on_tried(void *pending, const struct rest_reply *reply) {
    finish(pending, rest_failed(reply) ? reply : NULL);
}

/* etcd checks the rights for both branches of a transaction, also if it can never succeed. */
static void send_trial(struct pending *pending) {
    const struct store_batch *batch = pending->batch;
    const char *record = batch->trial == TRIAL_ELECTION ? NULL : batch->records[0].name;
    json_t *key = batch->trial == TRIAL_LOCKS
                      ? etcd_key(pending->records->gateway, ETCD_LOCKS_FOLDER, record)
                      : key_of(pending, record);
    json_t *never = json_pack("[oo]", etcd_if_revision(key, "0"), etcd_if_revision(key, "1"));
    post(pending, "/v3/kv/txn",
         etcd_transaction(never, json_pack("[o]", etcd_set(key, "trial")),
                          json_pack("[o]", etcd_get(key))),
         on_tried);
    json_decref(key);
}

void etcd_records_submit(struct etcd_records *records, struct store_batch *batch) {
    const struct cas_store *store = records->gateway->store;
    assert(!store->handles.closing && batch->election < store->setup.election_count);
    store_batch_start(batch, clock_now());
    struct pending *pending = memory_zeroed(1, sizeof *pending);
    pending->records = records;
    pending->batch = batch;
    pending->found = memory_zeroed(batch->count, sizeof *pending->found);
    list_append(&records->pending, &pending->link);
    if (batch->trial != TRIAL_NONE) {
        send_trial(pending);
        return;
    }
    size_t reads = 0;
    for (size_t i = 0; i < batch->count; i++) {
        reads += !batch->records[i].replace;
    }
    if (reads > OPERATIONS_MAX) {
        send_range(pending);
    } else {
        send_transaction(pending);
    }
}

void etcd_records_finish(struct etcd_records *records) {
    LIST_EACH (pending, &records->pending, pending, link) {
        destroy(pending);
    }
}
