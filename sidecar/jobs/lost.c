#include "jobs/lost.h"

#include "base/minmax.h"

/* Adds the due times after `from_ms` and before that of `next`, except those up to `success_ms`.
 * One without any call may be a gap in the schedule, such as a weekend. Only an overdue_ms below
 * two periods rules that out. We can name it only if the gap is a whole number of periods. */
static void add_uncalled(struct job *job, int64_t from_ms, const struct job_record *next,
                         int64_t success_ms) {
    int64_t overdue_ms = job->history.overdue_ms, period_ms = next->period_ms;
    bool is_known = overdue_ms != 0 && overdue_ms < 2 * period_ms && next->named &&
                    period_ms % 1000 == 0 && (next->due_ms - from_ms) % period_ms == 0;
    for (int i = 1; is_known && i <= JOB_LOST_MAX; i++) {
        int64_t due_ms = next->due_ms - i * period_ms;
        if (due_ms > max_i64(from_ms, success_ms)) {
            job_history_add_lost(&job->history, (struct job_lost){.due_ms = due_ms});
        }
    }
}

/* Suppose that last night has failed, and that the sidecar which claims tonight stops before it has
 * written the history. The record has moved on, but the history still ends with last night. If the
 * job has had no success since, we add what that sidecar would have added. After a backfill, the
 * history may end with any older due time, which says nothing about those in between. */
void lost_catch_up(struct job *job, const struct job_record *record) {
    int64_t last_ms = 0;
    for (size_t i = 0; i < job->history.count; i++) {
        last_ms = max_i64(last_ms, job->history.runs[i].due_ms);
    }
    if (last_ms == 0 || !record->named || record->backfill ||
        2 * (record->due_ms - last_ms) < record->period_ms) {
        return;
    }
    if (record->success_ms < last_ms) {
        job_history_add_lost(&job->history, (struct job_lost){.due_ms = last_ms});
    }
    add_uncalled(job, last_ms, record, record->success_ms);
}

/* STORED(0.17.0): it leaves a late success only in the history, and without its due time. A run
 * that started before the record's due time was for an earlier one, however late it has ended. */
static bool has_had_success(const struct job *job, const struct job_record *record) {
    const struct job_history *history = &job->history;
    for (size_t i = 0; i < history->count; i++) {
        const struct job_run *run = &history->runs[i];
        if (run->due_ms == 0 && run->started_ms >= record->due_ms &&
            run->until_ms == history->success_ms) {
            return true;
        }
    }
    return record->success_ms >= record->due_ms;
}

void lost_add_replaced(struct job *job, const struct job_record *before,
                       const struct job_call *call) {
    const struct job_record *record = &job->recovery.newest;
    if (before->named && before->started_ms == 0 && before->retries == 0) {
        /* A forgotten job keeps its due time, but not its success. After an extra run, that would
         * look like a failure. */
        job->history.has_dues = true;
        job_history_add_lost(&job->history, (struct job_lost){before->due_ms, true});
    }
    if (record->due_ms <= before->due_ms || !before->named || before->started_ms == 0 ||
        call->overlap) {
        return;
    }
    if (before->retries > 0 || !has_had_success(job, before)) {
        job_history_add_lost(&job->history, (struct job_lost){.due_ms = before->due_ms});
    }
    if (record->period_ms == before->period_ms) {
        add_uncalled(job, before->due_ms, record, 0);
    }
}

/* STORED(0.17.0): it drops the due times from the history, and its run may have made up a lost one.
 * If another sidecar has begun a new list since, the only sign is a success without a due time that
 * we have missed. */
bool lost_may_be_outdated(const struct job_history *known, const struct job_history *stored) {
    for (size_t i = 0; i < stored->count && known->count > 0; i++) {
        const struct job_run *run = &stored->runs[i];
        if (run->due_ms == 0 && job_run_has_succeeded(run) && !job_history_has(known, run->token) &&
            run->token > known->runs[known->count - 1].token) {
            return true;
        }
    }
    return !stored->has_dues;
}
