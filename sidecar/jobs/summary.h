#ifndef GAVEL_JOBS_SUMMARY_H
#define GAVEL_JOBS_SUMMARY_H

#include "jobs/job.h"
#include "publish/board_job.h"

/* What people see of a job beyond its record: the history, and the name behind a hash. Each has a
 * record of its own, which is read only after the job's record has changed. */

void summary_ask(struct job *job, struct exchange *exchange);
void summary_answered(struct job *job);
/* Prepares the writes that the store lacks. */
void summary_save(struct job *job);

/* A run of this sidecar has started, is alive or has ended. */
void summary_add_run(struct job *job, const struct job_run *run, const struct job_call *call);

/* The strings last until the next reply of the store. */
void summary_show(const struct job *job, struct board_job *shown);
/* Whether a brief sidecar must watch the run before it may call it running: by the wall clocks, it
 * has not beaten for its lease. They may be wrong, so that is no proof of its end. */
[[nodiscard]] bool summary_run_is_silent(const struct job *job);
/* Call it when the newest run has ended. It logs only a failure of a job with --retries. */
void summary_log_repeats(const struct job *job);

#endif
