#include "store/kubernetes/small_record.h"

#include "base/clock.h"
#include "base/memory.h"
#include "store/kv/records.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define KEY_SIZE (sizeof "underscore.gavel/" + STORE_RECORD_NAME_MAX)
constexpr int NAME_SIZE = 128;
constexpr int CONFLICTS_MAX = 16; /* for one round */
/* A request ends just before its batches expire, because it knows the cause. */
constexpr int64_t HEAD_START_NS = 3 * NS_PER_MS;

/* Serves the batches of one election that were submitted before its last read. */
struct round {
    struct list_link link;
    struct kube_records *records;
    size_t election;
    char name[NAME_SIZE]; /* of the Lease */
    int64_t read_ns;
    struct rest_request request;
    json_t *found; /* an array that keeps the texts of the results alive */
    unsigned conflicts;
};

struct kube_records {
    struct store *store;
    const struct leases *leases;
    struct list queue;  /* of the calls that have no reply yet */
    struct list rounds; /* at most one for each election */
    struct timer timer; /* starts rounds once the loop has collected their batches */
};

/* The key of an annotation must end in a letter or digit, and has no room for one more. So a
 * prefix stands for any other last character. */
static const char *key_of(const char *name, char key[KEY_SIZE]) {
    static const char signs[] = ".-_";
    static const char *const prefixes[] = {"dot", "dash", "underscore"};
    int last = (int)strlen(name) - 1;
    const char *sign = strchr(signs, name[last]);
    if (sign == nullptr) {
        snprintf(key, KEY_SIZE, "gavel/%s", name);
    } else {
        snprintf(key, KEY_SIZE, "%s.gavel/%.*s0", prefixes[sign - signs], last, name);
    }
    return key;
}

struct rest_request kube_batch_request(const struct store_call *call,
                                       void (*done)(void *context, const struct rest_reply *reply),
                                       void *context) {
    return (struct rest_request){.deadline_ns = call->deadline_ns,
                                 .patience_ns = call->request.patience_ns,
                                 .backs_off = call->lane != LANE_ADVICE,
                                 .done = done,
                                 .context = context};
}

struct store_event kube_batch_reply(const struct store_call *call,
                                    const struct rest_reply *failure) {
    if (failure == nullptr) {
        return kv_records_reply(call, nullptr);
    }
    struct store_event event = kv_rest_failure(failure);
    return kv_records_reply(call, &event);
}

static bool serves(const struct round *round, const struct store_call *call) {
    return call->request.election == round->election && call->called.boot_ns < round->read_ns;
}

/* Returns false if the caller has closed the store. */
static bool finish_batch(struct store_call *call, const struct rest_reply *failure) {
    struct store_event event = kube_batch_reply(call, failure);
    return store_complete(call, &event);
}

static void destroy(struct round *round) {
    list_remove(&round->records->rounds, &round->link);
    json_decref(round->found);
    free(round);
}

/* Replies to the remaining batches. Without a failure, their changes have been made. */
static void finish_round(struct round *round, const struct rest_reply *failure) {
    struct kube_records *records = round->records;
    LIST_EACH (call, &records->queue, struct store_call, link) {
        if (serves(round, call) && !finish_batch(call, failure)) {
            break;
        }
    }
    destroy(round);
    timer_start_after(&records->timer, 0);
}

/* Sets the batch's results as if `changes` had been made to the annotations, and adds its own. */
static void apply(struct round *round, struct store_batch *batch, const json_t *annotations,
                  json_t *changes) {
    for (size_t i = 0; i < batch->count; i++) {
        struct store_record *record = &batch->records[i];
        char key[KEY_SIZE];
        json_t *changed = json_object_get(changes, key_of(record->name, key));
        json_t *value = changed != nullptr ? changed : json_object_get(annotations, key);
        const char *text = json_string_value(value);
        int status = 0;
        if (store_record_set_found(record, text, json_string_length(value)) && record->replace &&
            store_record_is_same(text, record->expected)) {
            record->result = RECORD_WRITTEN;
            record->found = nullptr;
            if (!store_record_is_same(text, record->text)) {
                status = json_object_set_new(changes, key, json_pack("s?", record->text));
            }
        } else if (value != nullptr) {
            status = json_array_append(round->found, value);
        }
        assert(status == 0);
    }
}

/* Replies to the batches that change nothing, so that they don't depend on the write. */
static void finish_readers(struct round *round, const json_t *annotations) {
    LIST_EACH (call, &round->records->queue, struct store_call, link) {
        if (!serves(round, call)) {
            continue;
        }
        json_t *changes = json_object();
        apply(round, call->batch, annotations, changes);
        bool writes = json_object_size(changes) > 0;
        json_decref(changes);
        if (!writes && !finish_batch(call, nullptr)) {
            return;
        }
    }
}

static void read_lease(struct round *round);

static void on_written(void *context, const struct rest_reply *reply) {
    struct round *round = context;
    if (leases_conflict(reply) && ++round->conflicts < CONFLICTS_MAX) {
        read_lease(round); /* another record may be all that has changed */
        return;
    }
    bool written = !rest_failed(reply) && kube_lease_version(reply->json) != nullptr;
    finish_round(round, written ? nullptr : reply);
}

static void on_swapped(void *context, const struct rest_reply *reply) {
    struct round *round = context;
    if (leases_patch_refused(reply) && ++round->conflicts < CONFLICTS_MAX) {
        read_lease(round);
    } else {
        on_written(round, reply);
    }
}

/* Both kinds of write take turns, because a server may refuse all JSON patches. */
static void write_changes(struct round *round, const char *version, const json_t *annotations,
                          json_t *changes) {
    if (round->conflicts % 2 == 0 || annotations == nullptr) {
        round->request.done = on_written;
        leases_write(round->records->leases, round->name, version,
                     json_pack("{s{sO}}", "metadata", "annotations", changes), round->request);
        return;
    }
    json_t *patch = json_array();
    const char *key;
    json_t *text;
    json_object_foreach(changes, key, text) {
        leases_add_swap(patch, key, json_string_value(json_object_get(annotations, key)),
                        json_string_value(text));
    }
    round->request.done = on_swapped;
    leases_patch(round->records->leases, round->name, patch, round->request);
}

static void on_read(void *context, const struct rest_reply *reply) {
    struct round *round = context;
    bool absent = leases_not_found(reply);
    const char *version = absent ? "" : kube_lease_version(reply->json);
    if (version == nullptr || (rest_failed(reply) && !absent)) {
        finish_round(round, reply);
        return;
    }
    const json_t *annotations = kube_lease_annotations(reply->json);
    finish_readers(round, annotations);
    json_array_clear(round->found);
    json_t *changes = json_object();
    LIST_EACH (call, &round->records->queue, struct store_call, link) {
        if (serves(round, call)) {
            apply(round, call->batch, annotations, changes);
        }
    }
    if (json_object_size(changes) == 0) {
        finish_round(round, nullptr);
    } else {
        write_changes(round, version, annotations, changes);
    }
    json_decref(changes);
}

/* Takes in the waiting batches. The requests last as long as any of them. Returns false if there
 * are none, and the round has ended. */
static bool gather(struct round *round) {
    round->read_ns = clock_now().boot_ns;
    round->request.deadline_ns = 0;
    LIST_EACH (call, &round->records->queue, struct store_call, link) {
        struct rest_request request = kube_batch_request(call, on_read, round);
        if (serves(round, call) && request.deadline_ns > round->request.deadline_ns) {
            round->request = request;
        }
    }
    if (round->request.deadline_ns == 0) {
        finish_round(round, nullptr);
        return false;
    }
    round->request.deadline_ns -= HEAD_START_NS;
    return true;
}

static void read_lease(struct round *round) {
    if (gather(round)) {
        leases_get(round->records->leases, round->name, round->request);
    }
}

static void on_patched(void *context, const struct rest_reply *reply) {
    struct round *round = context;
    if (leases_patch_refused(reply)) {
        read_lease(round);
        return;
    }
    if (rest_failed(reply) || kube_lease_version(reply->json) == nullptr) {
        finish_round(round, reply);
        return;
    }
    const json_t *annotations = kube_lease_annotations(reply->json);
    LIST_EACH (call, &round->records->queue, struct store_call, link) {
        for (size_t i = 0; serves(round, call) && i < call->batch->count; i++) {
            struct store_record *record = &call->batch->records[i];
            char key[KEY_SIZE];
            const json_t *value = json_object_get(annotations, key_of(record->name, key));
            if (record->replace) {
                record->result = RECORD_WRITTEN;
            } else {
                (void)store_record_set_found(record, json_string_value(value),
                                             json_string_length(value));
            }
        }
    }
    finish_round(round, nullptr);
}

/* All changes of the round, if it can do without a read; else NULL. */
static json_t *patch_for(const struct round *round) {
    json_t *patch = json_array();
    bool possible = true;
    LIST_EACH (call, &round->records->queue, struct store_call, link) {
        for (size_t i = 0; serves(round, call) && i < call->batch->count; i++) {
            const struct store_record *record = &call->batch->records[i];
            char key[KEY_SIZE];
            if (record->replace) {
                possible = possible && call->lane == LANE_ADVICE && record->expected != nullptr;
                leases_add_swap(patch, key_of(record->name, key), record->expected, record->text);
            }
        }
    }
    if (!possible || json_array_size(patch) == 0) {
        json_decref(patch);
        return nullptr;
    }
    return patch;
}

static void send_first_request(struct round *round) {
    if (!gather(round)) {
        return;
    }
    json_t *patch = patch_for(round);
    if (patch == nullptr) {
        leases_get(round->records->leases, round->name, round->request);
    } else {
        round->request.done = on_patched;
        leases_patch(round->records->leases, round->name, patch, round->request);
    }
}

static void start_round(struct kube_records *records, size_t election) {
    LIST_EACH (running, &records->rounds, struct round, link) {
        if (running->election == election) {
            return;
        }
    }
    struct round *round = memory_zeroed(1, sizeof *round);
    *round = (struct round){.records = records, .election = election, .found = json_array()};
    snprintf(round->name, sizeof round->name, KUBE_RECORDS_PREFIX "%s",
             records->store->setup.elections[election]);
    list_append(&records->rounds, &round->link);
    send_first_request(round);
}

static void start_rounds(struct timer *timer) {
    struct kube_records *records = timer->context;
    LIST_EACH (call, &records->queue, struct store_call, link) {
        start_round(records, call->request.election);
    }
}

static void expire(struct store_call *call) {
    const struct kube_records *records = call->context;
    struct rest_reply failure = {.status = 0};
    error_set(&failure.problem, "API server %s: timeout", kube_api_address(records->leases->api));
    finish_batch(call, &failure);
}

void kube_records_start(struct kube_records *records, struct store_call *call) {
    call->context = records;
    call->expire = expire;
    store_call_enqueue(call, &records->queue);
    timer_start_after(&records->timer, 0);
}

struct kube_records *kube_records_create(struct store *store, const struct leases *leases) {
    struct kube_records *records = memory_zeroed(1, sizeof *records);
    records->store = store;
    records->leases = leases;
    timer_init(&records->timer, store->setup.loop, &store->handles, start_rounds, records);
    return records;
}

void kube_records_close(struct kube_records *records) {
    timer_close(&records->timer);
}

void kube_records_free(struct kube_records *records) {
    LIST_EACH (round, &records->rounds, struct round, link) {
        destroy(round);
    }
    free(records);
}
