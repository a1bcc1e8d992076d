#include "jobs/summary.h"

#include "base/clock.h"
#include "base/minmax.h"
#include "jobs/lost.h"

#include <string.h>

/* The history gets a run's start only after this long, so that the write doesn't slow the start
 * down. A shorter run is saved only once. */
constexpr int START_DELAY_MS = 100;

/* 200 jobs must fit into 190 KiB of a Lease. That is 972 characters each. The names of a job's
 * records, its key in the list, and its own record without the holder take up to 335 of them, or
 * 300 if the key is a hash. Only then is there a spelling, and less room than a record has. The
 * holder in the job's record, the spelling and the history share this many characters. */
constexpr int SHARED_ROOM = 670;
/* The record's three words for repeats take this many of them. */
constexpr int RETRIES_ROOM = 19;

static_assert(BOARD_RUNS_MAX == JOB_RUNS_MAX, "all runs are shown");
static_assert(BOARD_LOST_MAX == JOB_LOST_MAX, "all lost due times are shown");

void summary_ask(struct job *job, struct exchange *exchange) {
    if (job->detail_reads > 0 || job->runs.replace) {
        exchange_add(exchange, &job->runs);
    }
    if ((job->detail_reads > 0 && job_key_is_hash(job->key)) || job->spelling.replace) {
        exchange_add(exchange, &job->spelling);
    }
}

void summary_answered(struct job *job) {
    struct job_history stored;
    job->detail_reads -= job->detail_reads > 0;
    if (job->record.changed && job->read) {
        job->detail_reads = 2; /* now and with the next poll: they are written after the record */
        job->due_ns = 0;
    }
    if (!job->named && job->spelling.stored != nullptr) {
        job->named = job_name_parse(job->spelling.stored, job->key, job->name);
    }
    if (job_is_forgotten(job)) {
        job->history = (struct job_history){};
    } else if (job->runs.changed && job->runs.stored == nullptr) {
        job->unsaved = true;
    } else if (job->runs.changed && job_history_parse(job->runs.stored, &stored)) {
        if (lost_may_be_outdated(&job->history, &stored)) {
            job_history_drop_dues(&job->history, &stored);
        }
        job_history_merge(&job->history, &stored);
    }
    job->runs.changed = false;
}

/* Returns false if there is nothing to write. */
static bool save(struct cached_record *cached, const char *text) {
    if (cached->damage != nullptr || store_record_is_same(cached->stored, text)) {
        return false;
    }
    cache_replace(cached, text);
    return true;
}

static bool has_just_started(const struct job *job) {
    return job->record.written && !job->record.replace && job_is_running(job) &&
           job->recovery.newest.beats == 0;
}

void summary_save(struct job *job) {
    char text[STORE_RECORD_TEXT_MAX + 1] = "";
    if (job->named && job->recovery.known && job_key_is_hash(job->key)) {
        job_name_format(job->name, text);
        save(&job->spelling, text);
    }
    if (job_is_forgotten(job)) {
        job->unsaved = save(&job->runs, nullptr);
    } else if (job->unsaved && has_just_started(job)) {
        job->due_ns = min_i64(job->due_ns, clock_now().boot_ns + START_DELAY_MS * NS_PER_MS);
    } else if (job->unsaved) {
        size_t room = SHARED_ROOM - strlen(text) - strlen(job->recovery.newest.holder);
        room -= job->recovery.newest.retry_before_ms != 0 ? RETRIES_ROOM : 0;
        job_history_format(&job->history,
                           room < STORE_RECORD_TEXT_MAX ? room : STORE_RECORD_TEXT_MAX, text);
        job->unsaved = job->history.count > 0 && save(&job->runs, text);
    }
}

void summary_add_run(struct job *job, const struct job_run *run, const struct job_call *call) {
    struct job_history news = {.count = 1, .runs = {*run}, .overdue_ms = call->overdue_ms};
    news.runs[0].due_ms = call->due_ms;
    news.has_dues = call->due_ms != 0;
    if (!call->now || call->overdue_ms != 0) { /* a run by hand needn't repeat the option */
        news.overdue_token = run->token;
    }
    if (job_run_has_succeeded(run) && !run->backfill) {
        news.success_ms = run->until_ms;
    }
    job_history_merge(&job->history, &news);
    job->unsaved = true;
}

static enum run_state state_of(const struct job *job, const struct job_run *run) {
    const struct job_record *newest = &job->recovery.newest;
    if (run->outcome == RUN_OPEN) {
        bool watched = run->token == newest->token && newest->state == JOB_RUNNING;
        bool alive = watched ? !job->vanished : job_now_ms() - run->until_ms < newest->lease_ms;
        if (watched && summary_run_is_silent(job)) {
            return RUN_STATE_UNKNOWN;
        }
        return alive ? RUN_STATE_RUNNING : RUN_STATE_INTERRUPTED;
    }
    if (run->outcome == RUN_EXITED) {
        return run->status == 0 ? RUN_STATE_SUCCEEDED : RUN_STATE_FAILED;
    }
    return run->outcome == RUN_TIMED_OUT ? RUN_STATE_TIMED_OUT : RUN_STATE_INTERRUPTED;
}

static struct board_run show_run(const struct job *job, const struct job_run *run,
                                 const char *holder) {
    return (struct board_run){.state = state_of(job, run),
                              .holder = holder,
                              .token = run->token,
                              .due_ms = run->due_ms,
                              .started_ms = run->started_ms,
                              .ended_ms = run->outcome != RUN_OPEN ? run->until_ms : 0,
                              .alive_ms = run->until_ms,
                              .status = run->status};
}

/* The run in the job's record, with what the history adds to it. */
static struct job_run newest_run(const struct job *job) {
    const struct job_record *record = &job->recovery.newest;
    struct job_run run = job_run_of(record);
    const struct job_run *known = job_history_find(&job->history, run.token);
    if (known != nullptr && (run.outcome == RUN_OPEN || known->outcome > run.outcome)) {
        return *known;
    }
    run.due_ms = known != nullptr ? known->due_ms : 0;
    if (run.outcome == RUN_OPEN && record->beats < UINT32_MAX) {
        /* STORED(0.2.0): a run without a history. Its beats have a known pace. */
        int64_t beaten_ms = (int64_t)record->beats * record->lease_ms / JOB_BEATS_PER_LEASE;
        run.until_ms = max_i64(run.until_ms, min_i64(run.started_ms + beaten_ms, job_now_ms()));
    }
    return run;
}

bool summary_run_is_silent(const struct job *job) {
    return job->setup->brief && job_is_running(job) && job->recovery.alive_at_ns == 0 &&
           job_now_ms() - newest_run(job).until_ms >= job->recovery.newest.lease_ms;
}

/* A record without repeats left may have the last of them, an only attempt, or an extra run. */
static bool is_repeat(const struct job_record *record) {
    return record->named ? record->doublings > 0 : record->success_ms < record->due_ms;
}

/* The due time that a repeat may still heal; 0: none. */
static int64_t unsettled_ms(const struct job *job, const struct job_run *newest) {
    const struct job_record *record = &job->recovery.newest;
    struct job_run run = job_run_of(record);
    run.outcome = newest->outcome; /* the end of our own run may not be in the record yet */
    run.status = newest->status;
    bool in_time = record->named || job_now_ms() < record->retry_before_ms;
    bool is_trying = job_is_running(job) && run.outcome == RUN_OPEN && is_repeat(record);
    bool has_repeats = record->retries > 0 && !job_run_ends_repeats(&run);
    if (!in_time || !(is_trying || has_repeats)) {
        return 0;
    }
    return record->named ? record->due_ms : record->retry_before_ms - record->period_ms / 2;
}

void summary_show(const struct job *job, struct board_job *shown) {
    const struct job_record *record = &job->recovery.newest;
    const struct job_history *history = &job->history;
    struct job_run newest = newest_run(job);
    *shown = (struct board_job){.name = job->name,
                                .success_ms = max_i64(record->success_ms, history->success_ms),
                                .period_ms = record->period_ms,
                                .first_ms =
                                    history->first_ms != 0 ? history->first_ms : record->started_ms,
                                .overdue_ms = history->overdue_ms,
                                .retry_before_ms = record->retry_before_ms,
                                .unsettled_ms = unsettled_ms(job, &newest),
                                .named = record->named,
                                .runs = {show_run(job, &newest, record->holder)},
                                .run_count = 1};
    shown->repeats_left = shown->unsettled_ms != 0 ? record->retries : 0;
    enum run_state state = shown->runs[0].state;
    if (record->retry_before_ms != 0 && state != RUN_STATE_RUNNING &&
        state != RUN_STATE_SUCCEEDED) {
        shown->repeat = shown->repeats_left > 0 ? REPEAT_POSSIBLE : REPEAT_NONE_LEFT;
    }
    for (size_t i = 0; i < JOB_LOST_MAX; i++) {
        struct job_lost lost = history->lost[i]; /* a wrong clock may have put it far ahead */
        if (lost.due_ms != 0 && lost.due_ms < job_now_ms() && !lost.made_up) {
            shown->lost_ms[shown->lost_count++] = lost.due_ms;
        }
    }
    for (size_t i = 0; i < history->count && shown->run_count < BOARD_RUNS_MAX; i++) {
        const struct job_run *run = &history->runs[i];
        if (run->token < newest.token) {
            shown->runs[shown->run_count++] = show_run(job, run, run->holder);
        }
    }
}

void summary_log_repeats(const struct job *job) {
    struct board_job shown;
    char text[BOARD_HINT_SIZE];
    summary_show(job, &shown);
    if (shown.repeat != REPEAT_NOT_APPLICABLE) {
        log_event(LOG_WARN, "job-repeats-left", LOG_TEXT("election", job->election),
                  LOG_TEXT("job", job->name),
                  LOG_TEXT("detail", board_job_retry_hint(&shown, text)));
    }
}
