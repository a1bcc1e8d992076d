#ifndef GAVEL_JOBS_EXCHANGE_H
#define GAVEL_JOBS_EXCHANGE_H

#include "store/cache.h"
#include "store/store.h"

/* Reads and replaces any number of records in one round trip, with as few batches as possible. */

struct exchange {
    void (*done)(void *context);
    void *context;

    /* For `done`: OUTCOME_YES if one server has answered all batches, otherwise a failure. */
    struct store_event result;
    int64_t sent_ns;  /* BOOTTIME */
    size_t in_flight; /* batches */
    size_t count;     /* of the added records */
    size_t writes;    /* among them */

    size_t capacity; /* private, like all below */
    struct cached_record **cached;
    struct store_record *records;
    struct store_batch *batches;
    bool has_result;
};

/* The record must stay unchanged until `done`. */
void exchange_add(struct exchange *exchange, struct cached_record *cached);
/* Sends the added records. `model` gives the election and the time limits of each batch. */
void exchange_send(struct exchange *exchange, struct store *store, const struct store_batch *model);
/* If it is in flight, the store must have been closed. */
void exchange_free(struct exchange *exchange);

#endif
