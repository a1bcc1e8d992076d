#include "cli/commands/job_skip.h"

#include "base/clock.h"
#include "base/minmax.h"
#include "base/text.h"
#include "cli/request.h"
#include "cli/table.h"
#include "jobs/claim.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>

constexpr int64_t OUTCOME_NS = 5 * NS_PER_S; /* how long to wait for the outcome of the last run */
constexpr int64_t RETRY_MAX_NS = 900 * NS_PER_S; /* Kubernetes backs off for up to 10 minutes */
constexpr int64_t ON_TIME_NS = 60 * NS_PER_S;    /* cron and systemd's timers are no more exact */

/* Leaves `text` alone if the job's last run has succeeded or is running. */
static void describe_failure(const json_t *job, char text[JOB_FAILURE_SIZE]) {
    const char *state = text_of(job, "state");
    if (strcmp(state, "failed") == 0) {
        snprintf(text, JOB_FAILURE_SIZE, "failed with status %d",
                 (int)json_integer_value(json_object_get(job, "exit_status")));
    } else if (strcmp(state, "timed-out") == 0) {
        snprintf(text, JOB_FAILURE_SIZE, "timed out");
    } else if (strcmp(state, "interrupted") == 0) {
        snprintf(text, JOB_FAILURE_SIZE, "was interrupted");
    } else if (strcmp(state, "unknown") == 0) {
        snprintf(text, JOB_FAILURE_SIZE, "shows no sign of life");
    }
    if (text_of(job, "retry_hint")[0] != '\0') {
        text_append(text, JOB_FAILURE_SIZE, "; %s", text_of(job, "retry_hint"));
    }
}

/* The clients accept no further word in `done`, so this takes a request of its own. The
 * sidecar has just read the job's record, and answers from memory. */
bool job_last_run_has_failed(const struct arguments *arguments, char text[JOB_FAILURE_SIZE]) {
    json_t *reply = request_json(arguments, "jobs", OUTCOME_NS);
    const json_t *jobs = json_object_get(reply, "jobs");
    text[0] = '\0';
    for (size_t i = 0; i < json_array_size(jobs); i++) {
        const json_t *job = json_array_get(jobs, i);
        if (strcmp(text_of(job, "name"), arguments->job) == 0) {
            describe_failure(job, text);
        }
    }
    json_decref(reply);
    return text[0] != '\0';
}

/* Suppose that a call at 15:00 has run a daily job. The call at 2:00 is then skipped, and its night
 * is lost, which is worth a mail. With --retries or a run that goes on, late calls are normal, so
 * only a CronJob's log gets a line for those. */
static bool reports_late_skip(const struct arguments *arguments, const struct gavel_line *line) {
    bool may_be_lost = line->kind == GAVEL_LINE_DONE && arguments->retries == 0 &&
                       line->time_ns > max_i64(arguments->once_per_ns / 8, ON_TIME_NS);
    return may_be_lost || (arguments->standalone && line->time_ns > JOB_LATE_SKIP_MS * NS_PER_MS);
}

/* Kubernetes retries a failed pod, and shows the Job as complete if the retry exits with 0. So the
 * retry fails too. But that causes another retry, which must not come so late that it counts as the
 * next due time. */
static bool repeats_failure(const struct arguments *arguments, const struct gavel_line *line) {
    return arguments->standalone && line->time_ns + RETRY_MAX_NS < arguments->once_per_ns / 2;
}

/* Cron sends a mail for each line, so a scheduled call is silent unless the work is left undone.
 * With --retries it is silent even then, or each later call on each host would cause a mail. */
static int report_guessed(struct supervisor *supervisor, const struct gavel_line *line) {
    const struct arguments *arguments = supervisor->arguments;
    char failure[JOB_FAILURE_SIZE];
    bool reports = arguments->retries == 0 || arguments->standalone || supervisor->notice.terminal;
    bool failed =
        reports && line->kind == GAVEL_LINE_DONE && job_last_run_has_failed(arguments, failure);
    if (failed) {
        command_print(&supervisor->command,
                      "not run: %s started it %" PRId64
                      " s ago, and that run %s; --now runs it again",
                      line->word, line->time_ns / NS_PER_S, failure);
    } else if (arguments->now || supervisor->notice.terminal ||
               reports_late_skip(arguments, line)) {
        command_print(&supervisor->command, "not run: %s started it %" PRId64 " s ago%s",
                      line->word, line->time_ns / NS_PER_S,
                      line->kind == GAVEL_LINE_BUSY
                          ? ", and it is still running"
                          : " (once it has ended, --now runs it again; to "
                            "tell due times apart, use --due)");
    }
    return failed && repeats_failure(arguments, line) ? 1 : 0;
}

/* Calls with --due come all day, so they never cause a mail. They fail while the last run has
 * failed, because a scheduler that retries them can't take the next due time. */
static int report_named(struct supervisor *supervisor, const struct gavel_line *line,
                        int64_t due_ms) {
    const struct arguments *arguments = supervisor->arguments;
    char failure[JOB_FAILURE_SIZE], due[CLOCK_TEXT_SIZE];
    bool busy = line->kind == GAVEL_LINE_BUSY;
    bool failed = (busy || arguments->retries < JOB_RETRIES_MAX) &&
                  job_last_run_has_failed(arguments, failure);
    if (arguments->standalone || arguments->now || supervisor->notice.terminal) {
        command_print(
            &supervisor->command, "not run for %s: %s started a run %" PRId64 " s ago%s%s",
            clock_format(due_ms, due), line->word, line->time_ns / NS_PER_S,
            failed || busy ? ", which " : "", failed ? failure : (busy ? "is still going on" : ""));
    }
    return failed ? 1 : 0;
}

int job_report_skip(struct supervisor *supervisor, const struct gavel_line *line, int64_t due_ms) {
    return due_ms != 0 ? report_named(supervisor, line, due_ms) : report_guessed(supervisor, line);
}
