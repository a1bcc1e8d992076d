#ifndef GAVEL_STORE_CACHE_H
#define GAVEL_STORE_CACHE_H

#include "store/records.h"

/*
 * This sidecar's copy of one small record, as jobs and members keep it. A change is always a
 * compare-and-swap against the cached text. If that is out of date, the store returns the current
 * text instead, and the owner decides again. Does no I/O. Starts as all zero, with a name.
 */
struct cached_record {
    char name[STORE_RECORD_NAME_MAX + 1];
    char *stored; /* its last known text; NULL: there is none, or it is damaged */
    char *damage; /* the store's explanation; NULL: it isn't damaged */
    bool changed; /* it differed from `stored` when it was read; the owner resets this */
    bool written; /* by its last request */
    bool replace; /* the next request replaces `stored` by `text` */
    char *text;
};

/* `text` is copied; NULL: delete the record. It is tried once. */
void cache_replace(struct cached_record *cached, const char *text);
/* What to put into a batch. The cached record must stay unchanged until the batch is done. */
struct store_record cache_request(const struct cached_record *cached);
/* `result` is NULL if the batch has failed. `damage` is kept if the record is damaged. */
void cache_update(struct cached_record *cached, const struct store_record *result,
                  const char *damage);
void cache_free(struct cached_record *cached);

#endif
