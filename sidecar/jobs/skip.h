#ifndef GAVEL_JOBS_SKIP_H
#define GAVEL_JOBS_SKIP_H

#include "jobs/callers.h"

/* Skips a caller that gets no run, or holds it back. All of them are in CALL_WAITING. */

/* Replies JOB_REPLY_BUSY or JOB_REPLY_DONE, and frees the caller. */
void skip_caller(struct job *job, struct caller *caller, bool busy);
/* Takes the results of job_decide(). Returns false if the caller may claim or resume its run now.
 * Otherwise it skips the caller, or tells it to wait and sets when the job is due again. */
[[nodiscard]] bool skip_or_hold(struct job *job, struct caller *caller, enum job_verdict verdict,
                                int64_t until_ns);

#endif
