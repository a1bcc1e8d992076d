#ifndef GAVEL_JOBS_OPTIONS_H
#define GAVEL_JOBS_OPTIONS_H

#include <stdint.h>

/* The defaults of a job's options, and which options conflict. The socket, HTTP and the command
 * line share these rules, and each puts its own spelling of an option into its errors. */

/* The options as a caller has given them. */
struct job_options {
    int64_t period_ns;
    int64_t overdue_ns; /* 0: not given */
    bool overlap, has_due, has_retries;
    unsigned retries;
};

struct job_options_result {
    unsigned retries;             /* as given, or else the default */
    const char *retries_conflict; /* why no run could be repeated, and the fix; NULL: one can */
    bool overdue_is_short;        /* the job would be overdue before it is due again */
};

struct job_options_result job_options_resolve(struct job_options options);

/* With a named due time, the default is JOB_RETRIES_MAX, which then means no limit. */
unsigned job_default_retries(bool has_due, bool overlap);

#endif
