#include "jobs/options.h"

#include "jobs/claim.h"

unsigned job_default_retries(bool has_due, bool overlap) {
    return has_due && !overlap ? JOB_RETRIES_MAX : 0;
}

struct job_options_result job_options_resolve(struct job_options options) {
    struct job_options_result result = {
        .retries = options.has_retries ? options.retries
                                       : job_default_retries(options.has_due, options.overlap),
        .overdue_is_short = options.overdue_ns != 0 && options.overdue_ns < options.period_ns};
    bool period_is_short = options.period_ns / NS_PER_MS / 2 <= JOB_RETRY_GAP_MS;
    if (result.retries > 0 && options.overlap) {
        result.retries_conflict =
            "runs that may overlap are never repeated; remove either retries or overlap";
    } else if (result.retries > 0 && !options.has_due && period_is_short) {
        result.retries_conflict =
            "the period is too short, because a repeat needs a call at least 5 s later and "
            "within half a period; remove retries, or use a period over 10s";
    }
    return result;
}
