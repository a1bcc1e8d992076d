#ifndef GAVEL_JOBS_HEAD_START_H
#define GAVEL_JOBS_HEAD_START_H

#include "jobs/calls.h"

/*
 * A replica gives the others a head start on a job if it is leaving or paused, or if its own last
 * run has failed. There may be no other replica, so it only waits, and never refuses a run. This
 * only times a claim, so no promise depends on it. Times are BOOTTIME.
 */

struct head_start {
    int64_t until_ns; /* the caller may claim the run from then on */
    const char *why;  /* a message for the caller; NULL if until_ns is 0 */
};

/* For a caller that finds the job free. Only the job's last five runs are known. So a replica that
 * stays broken gets one run in six, and one that was repaired needs no reset. */
struct head_start head_start_decide(struct job *job, const struct caller *caller);

/* The caller finds the last run still going on, perhaps only because that started late. Returns
 * when it should have ended in that case, or 0. */
int64_t head_start_overrun_end_ns(const struct job *job, const struct caller *caller);

/* The caller has gone. */
void head_start_note_gone(struct job *job, const struct caller *caller);
/* We have claimed a run for it, and noticed only then that it had gone. */
void head_start_note_unused(struct job *job, const struct caller *caller);
/* A run has started here. */
void head_start_note_run(struct job *job);

#endif
