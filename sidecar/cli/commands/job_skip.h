#ifndef GAVEL_CLI_COMMANDS_JOB_SKIP_H
#define GAVEL_CLI_COMMANDS_JOB_SKIP_H

#include "cli/supervisor_setup.h"

/* What `job` prints when it gets no run, and with which status it then exits. */

constexpr int JOB_FAILURE_SIZE = 256;

/* Asks the sidecar. If so, `text` says how the run has failed, and which repeats are left. */
[[nodiscard]] bool job_last_run_has_failed(const struct arguments *arguments,
                                           char text[JOB_FAILURE_SIZE]);

/* Reports the sidecar's `done` or `busy`, and returns the exit status. `due_ms` is the due time
 * that the call has named, or 0. */
int job_report_skip(struct supervisor *supervisor, const struct gavel_line *line, int64_t due_ms);

#endif
