#ifndef GAVEL_JOBS_INDEX_H
#define GAVEL_JOBS_INDEX_H

#include "jobs/fields.h"
#include "jobs/key.h"

/* The index lists the keys of an election's jobs, so that a sidecar that has just started knows the
 * jobs that others have run. The keys are separated by spaces, and fill several small records, the
 * pages. */

/* Removes the next key from the rest of a page, and copies it. Returns false at the end. */
[[nodiscard]] bool job_index_next(struct span *rest, char key[JOB_KEY_MAX + 1]);

/* Writes the page with one more key. Returns false if there is no room. NULL: an empty page. */
[[nodiscard]] bool job_index_add(const char *page, const char *key,
                                 char text[STORE_RECORD_TEXT_MAX + 1]);

/* Writes the page without the key. Returns false if it isn't there. */
[[nodiscard]] bool job_index_remove(const char *page, const char *key,
                                    char text[STORE_RECORD_TEXT_MAX + 1]);

#endif
