#ifndef GAVEL_JOBS_HEAD_START_H
#define GAVEL_JOBS_HEAD_START_H

#include "jobs/calls.h"

/*
 * A replica gives the others a head start on a job if it is leaving or paused, or if its own last
 * run has failed. There may be no other replica, so it only waits, and never refuses a run. This
 * only times a claim, so no promise depends on it. Times are BOOTTIME.
 */

/* Why this replica lets the others go first, as a message for its callers. NULL: it doesn't. */
const char *head_start_reason(const struct job *job);

/* When the caller may claim the run in that case. The job must be free. */
int64_t head_start_end_ns(const struct caller *caller);

/* A run that we have delayed may reach into the next due time. Returns until when this caller waits
 * for the end of that run, instead of being skipped. */
int64_t head_start_overrun_end_ns(const struct caller *running, const struct caller *caller);

#endif
