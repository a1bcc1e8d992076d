/*
 * What we report to a caller that gets no run. This file also holds back some calls longer
 * than safety needs: awaits_beat() and turn_ns(). Nothing here can start a run.
 */
#include "jobs/skip.h"

#include "base/clock.h"
#include "base/hint.h"
#include "base/minmax.h"
#include "jobs/due.h"

#include <stdio.h>
#include <string.h>

/* The other replicas get this head start over one that is leaving. */
constexpr int64_t HEAD_START_NS = 2 * NS_PER_S;
constexpr int LATE_SKIP_WARNING_MS = 3600000;

/* --- Skipping --------------------------------------------------------------------------------- */

/* Replicas call within minutes of each other, so a much later call was probably meant to run. For
 * example, a daily job was started by hand at 15:00 without `now`, and is due again at 2:00. */
static void warn_of_late_skip(struct job *job, const struct job_call *call) {
    const struct job_record *record = &job->recovery.newest;
    char served[CLOCK_TEXT_SIZE];
    uint64_t suppressed;
    if (call->now || call->retries > 0 || call->due_ms != 0 ||
        call->at_ms - record->due_ms <= JOB_LATE_SKIP_MS) {
        return;
    }
    if (log_allow(&job->late_skip_warning, LATE_SKIP_WARNING_MS, &suppressed)) {
        log_event(LOG_WARN, "job-skipped-late", LOG_TEXT("election", job->election),
                  LOG_TEXT("job", job->name),
                  LOG_TEXT("last_due", clock_format(record->due_ms, served)),
                  LOG_TEXT("detail", "the job has run less than half a period ago; to run it "
                                     "anyway, call it once with --now, or now=true over HTTP; with "
                                     "--due, a late call can't take the next due time"));
    }
}

/* We know only the last runs, so an older due time may have had its run too. */
static void warn_of_dropped_due(struct job *job, int64_t due_ms) {
    char due[CLOCK_TEXT_SIZE];
    if (job->recovery.newest.named && due_ms != job->recovery.newest.due_ms &&
        due_ms != job->dropped_due_ms && !job_history_has_success(&job->history, due_ms)) {
        job->dropped_due_ms = due_ms;
        log_event(LOG_WARN, "job-skipped-late", LOG_TEXT("election", job->election),
                  LOG_TEXT("job", job->name), LOG_TEXT("due", clock_format(due_ms, due)),
                  LOG_TEXT("detail", "this due time is before the newest one, or less than half a "
                                     "period after it; if it has had no run, call it with --now"));
    }
}

void skip_caller(struct job *job, struct caller *caller, bool busy) {
    const struct job_record *record = &job->recovery.newest;
    char since[CLOCK_TEXT_SIZE];
    bool named = caller->call.due_ms != 0;
    if (named) { /* "done" means that it needn't call again */
        busy = busy || job_is_unsettled(record, &caller->call);
    } else if (job_may_retry(record, &caller->call)) { /* that run is for this due time */
        busy = false;
    }
    if (busy && !named) {
        log_event(LOG_WARN, "job-skipped", LOG_TEXT("election", job->election),
                  LOG_TEXT("job", job->name), LOG_TEXT("holder", record->holder),
                  LOG_TEXT("running_since", clock_format(record->started_ms, since)));
    } else if (named && !busy) {
        warn_of_dropped_due(job, caller->call.due_ms);
    } else {
        warn_of_late_skip(job, &caller->call);
    }
    int64_t age_ms = job_now_ms() - (job_has_run(job) ? record->started_ms : record->due_ms);
    struct job_reply reply = {.kind = busy ? JOB_REPLY_BUSY : JOB_REPLY_DONE,
                              .holder = record->holder,
                              .age_ms = max_i64(age_ms, 0)};
    callers_dismiss(job, caller, reply);
}

/* --- Holding ---------------------------------------------------------------------------------- */

/*
 * A `brief` sidecar may live for just one call, so it can watch a dead run only from that call on.
 * Suppose that a job is due every minute, and its run of 12:00 has died. The call of 12:01 watches
 * that run for a lease, and starts at 12:02. The call of 12:02 is waiting by then. It sees the new
 * run appear, so job_decide() says "busy", although that run may be over in a second.
 *
 * So such a call waits until the run has beaten or ended, as it would have if it had come just
 * after the start.
 */
static bool awaits_beat(const struct job *job, const struct caller *caller) {
    return job->setup->brief && !caller->call.now && job->recovery.newest.beats == 0;
}

static void explain_wait(const struct job *job, struct caller *caller, enum job_verdict verdict) {
    if (verdict != JOB_WAIT_NEWER) {
        callers_tell(job, caller, JOB_WATCH_TEXT);
        return;
    }
    /* The clients send no command, and log the text as it is. */
    bool is_gavelctl = caller->call.command != 0;
    char text[JOB_REPLY_TEXT_SIZE];
    snprintf(text, sizeof text, "%s%s" EFFICIENCY_HINT,
             is_gavelctl ? JOB_WAIT_NEWER_WORDS : JOB_WAIT_NEWER_TEXT,
             job->recovery.server_mark == 0 ? " each time, because the store hides its identity"
                                            : "");
    callers_tell(job, caller, text);
}

static bool is_leaving(const struct job *job) {
    return job->setup->leaving != nullptr && *job->setup->leaving;
}

/* A leaving replica may be stopped during the run, so the others go first. There may be none, so it
 * only waits, for up to 2 s. The time counts from when the job is free, because all calls may have
 * waited for that. A replica that would repeat its own run waits too, because it may be broken. No
 * other call does: a delay can cost a due time if the caller has a short timeout, or other jobs on
 * the same thread.
 *
 * Returns the time from which the caller may claim the run. */
static int64_t turn_ns(const struct job *job, const struct caller *caller) {
    int64_t early_ms = caller->call.due_ms - job_now_ms();
    if (early_ms > 0 && early_ms <= JOB_EARLY_MS) {
        return clock_now().boot_ns + early_ms * NS_PER_MS;
    }
    bool has_failed = job_may_retry(&job->recovery.newest, &caller->call) &&
                      strcmp(job->recovery.newest.holder, job->setup->identity) == 0;
    if (!(is_leaving(job) || has_failed) || caller->call.now) {
        return 0;
    }
    /* A lone replica would never repeat its run if each of its calls gave up before its turn. */
    const struct job_call *call = &caller->call;
    int64_t limit_ms = is_leaving(job) || call->wait_ms == 0 ? call->period_ms : call->wait_ms;
    return caller->free_ns + min_i64(HEAD_START_NS, limit_ms * NS_PER_MS / 2);
}

bool skip_or_hold(struct job *job, struct caller *caller, enum job_verdict verdict,
                  int64_t until_ns) {
    if (verdict != JOB_START) {
        caller->free_ns = 0;
    } else if (caller->free_ns == 0) {
        caller->free_ns = clock_now().boot_ns;
    }
    if (verdict == JOB_DONE || (verdict == JOB_BUSY && !awaits_beat(job, caller))) {
        skip_caller(job, caller, verdict == JOB_BUSY);
    } else if (verdict != JOB_START && verdict != JOB_RESUME) {
        explain_wait(job, caller, verdict);
        job->due_ns = min_i64(job->due_ns, until_ns);
    } else if (verdict == JOB_START && clock_now().boot_ns < turn_ns(job, caller)) {
        /* Callers know both texts as normal waits, so cron sends no mail. */
        callers_tell(job, caller, is_leaving(job) ? JOB_LEAVING_TEXT : JOB_WATCH_TEXT);
        job->due_ns = min_i64(job->due_ns, turn_ns(job, caller));
    } else {
        return false;
    }
    return true;
}
