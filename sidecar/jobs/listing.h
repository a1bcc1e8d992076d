#ifndef GAVEL_JOBS_LISTING_H
#define GAVEL_JOBS_LISTING_H

#include "jobs/job.h"

/*
 * Keeps the store's index of an election's jobs up to date; see index.h. It also decides which jobs
 * there is room for. A key is added only to a page with fewer than 8, and pages fill up in order.
 * So the compare-and-swap of each page keeps the limit, however many replicas add keys at once.
 */

constexpr int JOBS_MAX = 200;
constexpr int LISTING_PAGES = 32;
#define LISTING_PREFIX "jobs." /* of a page's record, followed by its number */

struct listing {
    struct cached_record pages[LISTING_PAGES];
    size_t count;  /* of the pages to read: up to one behind the last */
    bool complete; /* the last exchange has reached the end */
    bool due;      /* it needs an exchange now */
    bool asked;    /* it is part of the current exchange */
};

void listing_init(struct listing *listing);
void listing_ask(struct listing *listing, struct exchange *exchange);
/* Adds the jobs that others have listed, sets each job's place, and prepares the next writes. */
void listing_answered(struct listing *listing, struct job_set *set);
void listing_free(struct listing *listing);

#endif
