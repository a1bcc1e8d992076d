#include "jobs/exchange.h"

#include "base/clock.h"
#include "base/memory.h"

#include <stdlib.h>
#include <string.h>

static void on_batch(struct store_batch *batch, const struct store_event *event) {
    struct exchange *exchange = batch->context;
    struct store_event *result = &exchange->result;
    struct cached_record **cached = exchange->cached + (batch->records - exchange->records);
    bool answered = event->reply.outcome == OUTCOME_YES;
    for (size_t i = 0; i < batch->count; i++) {
        cache_update(cached[i], answered ? &batch->records[i] : nullptr, event->text);
    }
    if (!exchange->has_result || !answered) {
        *result = *event;
    } else if (result->reply.outcome == OUTCOME_YES &&
               strcmp(result->reply.server, event->reply.server) != 0) {
        *result = (struct store_event){.reply.outcome = OUTCOME_UNSURE,
                                       .text = "another server has just taken over"};
    }
    exchange->has_result = true;
    if (--exchange->in_flight == 0) {
        exchange->count = exchange->writes = 0;
        exchange->done(exchange->context);
    }
}

void exchange_add(struct exchange *exchange, struct cached_record *cached) {
    assert(exchange->in_flight == 0);
    if (exchange->count == exchange->capacity) {
        size_t capacity = 2 * exchange->capacity + 4;
        exchange->capacity = capacity;
        exchange->cached = memory_grow(exchange->cached, capacity, sizeof(struct cached_record *));
        exchange->records = memory_grow(exchange->records, capacity, sizeof *exchange->records);
        exchange->batches = memory_grow(exchange->batches, capacity / STORE_BATCH_MAX + 1,
                                        sizeof *exchange->batches);
    }
    exchange->writes += cached->replace;
    exchange->cached[exchange->count] = cached;
    exchange->records[exchange->count++] = cache_request(cached);
}

void exchange_send(struct exchange *exchange, struct store *store,
                   const struct store_batch *model) {
    assert(exchange->in_flight == 0 && exchange->count > 0);
    exchange->sent_ns = clock_now().boot_ns;
    exchange->has_result = false;
    /* A digest pays for a poll of all jobs, but would slow down the read before a claim. */
    for (size_t i = 0; model->is_extra && i < exchange->count; i++) {
        exchange->records[i].known = nullptr;
    }
    for (size_t first = 0; first < exchange->count; first += STORE_BATCH_MAX) {
        struct store_batch *batch = &exchange->batches[exchange->in_flight++];
        size_t left = exchange->count - first;
        *batch = *model;
        batch->records = exchange->records + first;
        batch->count = left < STORE_BATCH_MAX ? left : STORE_BATCH_MAX;
        batch->done = on_batch;
        batch->context = exchange;
        store_submit_batch(store, batch);
    }
}

void exchange_free(struct exchange *exchange) {
    free(exchange->cached);
    free(exchange->records);
    free(exchange->batches);
}
