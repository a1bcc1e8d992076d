#include "jobs/head_start.h"

#include "jobs/details.h"

#define HEAD_START_NS (2 * NS_PER_S)

const char *head_start_reason(const struct job *job) {
    const struct jobs_setup *setup = job->setup;
    if (setup->leaving != NULL && *setup->leaving) {
        return "this replica is leaving" JOB_OTHERS_FIRST_TEXT;
    }
    if (job->impatient) {
        return NULL; /* otherwise the job might never run again */
    }
    if (setup->is_paused != NULL && setup->is_paused(setup->context, job->election)) {
        return "this replica is paused" JOB_OTHERS_FIRST_TEXT;
    }
    if (details_has_failed_here(job)) {
        return "this replica's last run has failed" JOB_OTHERS_FIRST_TEXT;
    }
    return NULL;
}

/* It leaves half of the period to the run, and half of the caller's remaining time to the claim. */
static int64_t longest_delay_ns(const struct caller *caller, int64_t from_ns) {
    if (caller->call.now) {
        return 0;
    }
    int64_t room_ns = caller->call.period_ms * NS_PER_MS;
    if (caller->call.wait_ms != 0) {
        room_ns = min_i64(room_ns, caller->called_ns + caller->call.wait_ms * NS_PER_MS - from_ns);
    }
    return min_i64(HEAD_START_NS, room_ns / 2);
}

/* The time counts from when the job is free, because all calls may have waited for that. */
int64_t head_start_end_ns(const struct caller *caller) {
    assert(caller->free_ns != 0);
    return caller->free_ns + longest_delay_ns(caller, caller->free_ns);
}

int64_t head_start_overrun_end_ns(const struct caller *running, const struct caller *caller) {
    assert(running->phase == CALL_RUNNING);
    int64_t late_ns = running->delayed ? running->claimed_ns - running->called_ns : 0;
    return caller->called_ns + min_i64(late_ns, longest_delay_ns(caller, caller->called_ns));
}
