#include "jobs/head_start.h"

#include "base/clock.h"
#include "jobs/details.h"

#include <string.h>

#define HEAD_START_NS (2 * NS_PER_S)
#define CLAIM_ROUND_TRIPS 3 /* one that is under way, the read after the delay, and the write */
#define PROMPT_RUNS 20
#define ON_TIME_MS 100 /* any claim takes a moment */

/* --- Callers that give up ------------------------------------------------------------------------
 *
 * We don't know a client's own timeout. If that is shorter than the delay, the job would never run
 * again. So once a delay has cost a due time, our next runs have none. The client may just have
 * been killed, so that doesn't last.
 */

void head_start_note_gone(struct job *job, const struct caller *caller) {
    if (caller->delayed && (caller->phase == CALL_WAITING || caller->phase == CALL_CLAIMING)) {
        job->given_up_ms = caller->call.at_ms; /* another call may yet serve its due time */
    }
}

void head_start_note_unused(struct job *job, const struct caller *caller) {
    if (caller->delayed) {
        job->prompt_runs = PROMPT_RUNS;
    }
}

static void notice_lost_due_time(struct job *job, const struct job_call *call) {
    if (job->given_up_ms == 0 || 2 * (call->at_ms - job->given_up_ms) < call->period_ms) {
        return;
    }
    if (job_is_due_after(&job->memory.newest, job->given_up_ms, call->period_ms)) {
        job->prompt_runs = PROMPT_RUNS;
    }
    job->given_up_ms = 0;
}

void head_start_note_run(struct job *job) {
    job->prompt_runs -= job->prompt_runs > 0;
}

/* --- The delay -------------------------------------------------------------------------------- */

/* The delay takes at most half of the time that is to spare. A run of `run_ms` must not reach one
 * more due time, and the claim must fit into the caller's wait. */
static int64_t delay_ns(const struct job *job, const struct caller *caller, int64_t from_ns,
                        int64_t run_ms) {
    const struct job_call *call = &caller->call;
    assert(from_ns != 0 && run_ms >= 0);
    int64_t spare_ns = (call->period_ms - run_ms % call->period_ms) * NS_PER_MS;
    if (call->wait_ms != 0) {
        int64_t left_ns = caller->called_ns + call->wait_ms * NS_PER_MS - from_ns;
        int64_t claim_ns = CLAIM_ROUND_TRIPS * (clock_now().boot_ns - job->memory.read_ns);
        spare_ns = min_i64(spare_ns, left_ns - claim_ns);
    }
    return call->now ? 0 : min_i64(HEAD_START_NS, spare_ns / 2);
}

/* The time counts from when the job is free, because all calls may have waited for that. */
static struct head_start give(const struct job *job, const struct caller *caller, int64_t run_ms,
                              const char *why) {
    return (struct head_start){caller->free_ns + delay_ns(job, caller, caller->free_ns, run_ms),
                               why};
}

struct head_start head_start_decide(struct job *job, const struct caller *caller) {
    static const struct head_start none;
    const struct jobs_setup *setup = job->setup;
    if (setup->leaving != NULL && *setup->leaving) {
        return give(job, caller, 0, "this replica is leaving" JOB_OTHERS_FIRST_TEXT);
    }
    notice_lost_due_time(job, &caller->call);
    if (job->prompt_runs > 0) {
        return none;
    }
    struct board_run last;
    bool has_run = details_last_run_here(job, &last);
    int64_t run_ms = has_run ? max_i64(last.ended_ms - last.started_ms, 0) : 0;
    if (setup->is_paused != NULL && setup->is_paused(setup->context, job->election)) {
        return give(job, caller, run_ms, "this replica is paused" JOB_OTHERS_FIRST_TEXT);
    }
    if (has_run && strcmp(last.state, "succeeded") != 0) {
        return give(job, caller, run_ms,
                    "this replica's last run has failed" JOB_OTHERS_FIRST_TEXT);
    }
    return none;
}

int64_t head_start_overrun_end_ns(const struct job *job, const struct caller *caller) {
    const struct job_record *run = &job->memory.newest;
    int64_t late_ms = min_i64(run->started_ms - run->due_ms,
                              delay_ns(job, caller, caller->called_ns, 0) / NS_PER_MS);
    return late_ms > ON_TIME_MS ? caller->called_ns + late_ms * NS_PER_MS : 0;
}
