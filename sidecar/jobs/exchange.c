#include "jobs/exchange.h"

#include "base/clock.h"
#include "base/memory.h"

#include <stdlib.h>
#include <string.h>

static void set_text(char **place, const char *text) {
    free(*place);
    *place = text != NULL ? memory_text(text) : NULL;
}

void cell_replace(struct cell *cell, const char *text) {
    assert(cell->damage == NULL);
    cell->replace = true;
    set_text(&cell->text, text);
}

void cell_free(struct cell *cell) {
    free(cell->stored);
    free(cell->damage);
    free(cell->text);
}

static void update_cell(struct cell *cell, const struct store_record *record,
                        const struct store_event *event) {
    bool answered = event->reply.outcome == OUTCOME_YES;
    cell->written = answered && record->result == RECORD_WRITTEN;
    if (cell->written) {
        set_text(&cell->stored, cell->text);
    } else if (answered) {
        const char *found = record->result == RECORD_FOUND ? record->found : NULL;
        if (!store_record_is_same(cell->stored, found)) {
            cell->changed = true;
            set_text(&cell->stored, found);
        }
        set_text(&cell->damage, record->result == RECORD_DAMAGED ? event->text : NULL);
    }
    cell->replace = false;
    set_text(&cell->text, NULL);
}

static void on_batch(struct store_batch *batch, const struct store_event *event) {
    struct exchange *exchange = batch->context;
    struct store_event *result = &exchange->result;
    struct cell **cells = exchange->cells + (batch->records - exchange->records);
    for (size_t i = 0; i < batch->count; i++) {
        update_cell(cells[i], &batch->records[i], event);
    }
    if (!exchange->has_result || event->reply.outcome != OUTCOME_YES) {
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

void exchange_add(struct exchange *exchange, struct cell *cell) {
    assert(exchange->in_flight == 0);
    if (exchange->count == exchange->capacity) {
        size_t capacity = 2 * exchange->capacity + 4;
        exchange->capacity = capacity;
        exchange->cells = memory_grow(exchange->cells, capacity, sizeof(struct cell *));
        exchange->records = memory_grow(exchange->records, capacity, sizeof *exchange->records);
        exchange->batches = memory_grow(exchange->batches, capacity / STORE_BATCH_MAX + 1,
                                        sizeof *exchange->batches);
    }
    exchange->writes += cell->replace;
    exchange->cells[exchange->count] = cell;
    exchange->records[exchange->count++] =
        (struct store_record){.name = cell->name,
                              .replace = cell->replace,
                              .expected = cell->replace ? cell->stored : NULL,
                              .text = cell->text};
}

void exchange_send(struct exchange *exchange, struct store *store,
                   const struct store_batch *model) {
    assert(exchange->in_flight == 0 && exchange->count > 0);
    exchange->sent_ns = clock_now().boot_ns;
    exchange->has_result = false;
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
    free(exchange->cells);
    free(exchange->records);
    free(exchange->batches);
}
