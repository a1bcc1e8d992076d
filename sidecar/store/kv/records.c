#include "store/kv/records.h"

#include "base/memory.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int KEY_SIZE = 256;

/* The transactions for one batch. */
struct exchange {
    struct kv_call request; /* the first member */
    struct kv_txn txn;
    struct list_link link;
    struct store_call *call;
    struct kv_items found;      /* keeps the texts of the results alive */
    char server[SERVER_ID_MAX]; /* of the results so far */
};

static const char *key_of(const struct store_call *call, const struct store_record *record,
                          char key[KEY_SIZE]) {
    int length = snprintf(key, KEY_SIZE, "%s/%s",
                          call->batch->trial == TRIAL_LOCKS
                              ? KV_LOCKS_KEY
                              : call->store->setup.elections[call->batch->election],
                          record->name);
    assert(length > 0 && length < KEY_SIZE);
    return key;
}

/* --- The end of a batch ----------------------------------------------------------------------- */

static void name_damage(const struct store_call *call, struct store_event *event) {
    const struct store_batch *batch = call->batch;
    for (size_t i = 0; i < batch->count; i++) {
        if (batch->trial == TRIAL_NONE && batch->records[i].result == RECORD_DAMAGED) {
            snprintf(event->text, sizeof event->text,
                     "the record %s of %s was not written by gavel; delete it",
                     batch->records[i].name, call->store->setup.elections[batch->election]);
            return;
        }
    }
}

struct store_event kv_records_reply(const struct store_call *call,
                                    const struct store_event *failure) {
    struct kv *kv = (struct kv *)call->store;
    struct store_event event = {.reply.outcome = OUTCOME_YES};
    if (failure == nullptr) {
        name_damage(call, &event);
    } else {
        event = *failure;
        event.reply.outcome = OUTCOME_UNSURE;
    }
    event.reply.sent = call->called;
    memcpy(event.reply.server, kv->server, SERVER_ID_MAX);
    if (call->lane != LANE_ADVICE && failure == nullptr) {
        kv_server_answered(kv);
    } else if (call->lane != LANE_ADVICE) {
        kv_server_failed(kv, failure);
    }
    return event;
}

static void destroy(struct exchange *exchange) {
    list_remove(&exchange->request.kv->batches, &exchange->link);
    kv_txn_finish(&exchange->txn);
    kv_items_finish(&exchange->found);
    free(exchange);
}

static void finish(struct exchange *exchange, const struct store_event *failure) {
    struct store_event event = kv_records_reply(exchange->call, failure);
    (void)store_complete(exchange->call, &event);
    destroy(exchange);
}

/* --- Requests --------------------------------------------------------------------------------- */

/* Sends the next records that have no result, or finishes the batch. */
static void send_next(struct exchange *exchange) {
    const struct kv_ops *ops = exchange->request.kv->ops;
    const struct store_batch *batch = exchange->call->batch;
    struct kv_txn *txn = &exchange->txn;
    size_t room = ops->keys_max != 0 ? ops->keys_max : batch->count;
    kv_txn_finish(txn);
    for (size_t i = 0; i < batch->count && room > 0; i++) {
        const struct store_record *record = &batch->records[i];
        char key[KEY_SIZE];
        if (record->result != RECORD_UNKNOWN) {
            continue;
        }
        room--;
        kv_items_put(&txn->reads, ITEM_KEY, key_of(exchange->call, record, key), nullptr);
        if (record->replace) {
            kv_items_put_text(&txn->expected, ITEM_KEY, key, record->expected);
            kv_items_put_text(&txn->changes, ITEM_KEY, key, record->text);
        }
    }
    if (kv_items_are_empty(&txn->reads)) {
        finish(exchange, nullptr);
    } else {
        ops->transact(&exchange->request);
    }
}

static void send_first(struct exchange *exchange) {
    const struct kv_ops *ops = exchange->request.kv->ops;
    const struct store_call *call = exchange->call;
    const struct store_batch *batch = call->batch;
    struct kv_txn *txn = &exchange->txn;
    char key[KEY_SIZE];
    size_t reads = 0;
    for (size_t i = 0; i < batch->count; i++) {
        reads += !batch->records[i].replace;
    }
    if (batch->trial != TRIAL_NONE) {
        const char *tried = batch->trial == TRIAL_ELECTION
                                ? call->store->setup.elections[batch->election]
                                : key_of(call, &batch->records[0], key);
        kv_items_put(&txn->reads, ITEM_KEY, tried, nullptr);
        kv_items_put_text(&txn->changes, ITEM_KEY, tried, "trial");
    } else if (ops->keys_max != 0 && reads > ops->keys_max) {
        /* The store can read them as one range. */
        for (size_t i = 0; i < batch->count; i++) {
            kv_items_put(&txn->reads, ITEM_KEY, key_of(call, &batch->records[i], key), nullptr);
        }
    } else {
        send_next(exchange);
        return;
    }
    ops->transact(&exchange->request);
}

/* --- Replies ---------------------------------------------------------------------------------- */

/* Returns whether the record has got a result. A replace that finds what it expects gets none. */
static bool set_result(struct exchange *exchange, struct store_record *record,
                       const struct kv_answer *answer) {
    char key[KEY_SIZE];
    json_t *value = kv_item(&answer->found.items, ITEM_KEY, key_of(exchange->call, record, key));
    if (json_object_get(exchange->txn.reads.of[ITEM_KEY], key) == nullptr) {
        return false;
    }
    if (record->replace && answer->written) {
        record->result = RECORD_WRITTEN;
    } else if (value != nullptr || !answer->more) {
        kv_items_put(&exchange->found, ITEM_KEY, key, json_incref(value));
        if (store_record_set_found(record, json_string_value(value), json_string_length(value)) &&
            record->replace && store_record_is_same(record->found, record->expected)) {
            record->result = RECORD_UNKNOWN;
            record->found = nullptr;
        }
    }
    return record->result != RECORD_UNKNOWN;
}

static void on_answered(struct kv_call *call, struct kv_answer *answer) {
    static const struct store_event other_server = {.reply.reason = REASON_STORE_UNREACHABLE,
                                                    .text = "the cluster's id has just changed"};
    static const struct store_event no_reason = {.reply.reason = REASON_STORE_REFUSED,
                                                 .text = KV_UNEXPECTED_REPLY};
    struct exchange *exchange = (struct exchange *)call;
    struct store_batch *batch = exchange->call->batch;
    bool progress = false;
    for (size_t i = 0; i < batch->count && !call->trial; i++) {
        progress |= set_result(exchange, &batch->records[i], answer);
    }
    kv_items_finish(&answer->found.items);
    if (call->trial) {
        finish(exchange, nullptr);
    } else if (exchange->server[0] != '\0' && strcmp(exchange->server, call->kv->server) != 0) {
        finish(exchange, &other_server);
    } else if (!progress && !kv_items_are_empty(&exchange->txn.expected)) {
        finish(exchange, &no_reason); /* the write has failed although all was as expected */
    } else {
        memcpy(exchange->server, call->kv->server, SERVER_ID_MAX);
        send_next(exchange);
    }
}

static void on_refused(struct kv_call *call, const char *) {
    struct kv_txn *txn = &((struct exchange *)call)->txn;
    kv_items_finish(&txn->expected);
    kv_items_finish(&txn->changes);
    call->kv->ops->transact(call);
}

static void on_failed(struct kv_call *call, struct store_event *failure) {
    finish((struct exchange *)call, failure);
}

/* --- Batches ---------------------------------------------------------------------------------- */

void kv_records_start(struct kv *kv, struct store_call *call) {
    static const struct kv_caller caller = {
        .answered = on_answered, .refused = on_refused, .failed = on_failed};
    struct exchange *exchange = memory_zeroed(1, sizeof *exchange);
    exchange->call = call;
    exchange->request = (struct kv_call){.kv = kv,
                                         .kind = CALL_RECORDS,
                                         .lane = call->lane,
                                         .txn = &exchange->txn,
                                         .deadline_ns = call->deadline_ns,
                                         .patience_ns = call->request.patience_ns,
                                         .trial = call->batch->trial != TRIAL_NONE,
                                         .caller = &caller};
    list_append(&kv->batches, &exchange->link);
    send_first(exchange);
}

void kv_records_finish(struct kv *kv) {
    LIST_EACH (exchange, &kv->batches, struct exchange, link) {
        destroy(exchange);
    }
}
