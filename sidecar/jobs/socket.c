#include "jobs/socket.h"

#include "base/clock.h"
#include "base/error.h"
#include "base/parse.h"
#include "base/text.h"
#include "jobs/due.h"
#include "jobs/fields.h"
#include "jobs/options.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

constexpr int64_t CALL_AGE_MAX_MS = INT64_C(20) * 365 * 24 * 3600 * 1000;

/* Returns false after sending an error. */
static bool parse_name(struct client *client, struct span word, char name[JOB_NAME_MAX + 1]) {
    snprintf(name, JOB_NAME_MAX + 1, "%.*s", (int)word.length, word.text);
    if (word.length <= JOB_NAME_MAX && job_name_is_valid(name)) {
        return true;
    }
    client_send_error(client, ERROR_BAD_REQUEST,
                      "the job's name is not valid; use " JOB_NAME_SHAPE);
    return false;
}

static void on_gone(struct client *client) {
    jobs_gone(client->context, client->id);
}

/* --- A call and its run ----------------------------------------------------------------------- */

#define CALL_USAGE                                                                                 \
    "a job request must be job NAME ID AT_MS PERIOD_MS 0|1[,overlap][,overdue=MS][,command=N]"     \
    "[,retries=N][,due=TIME] [ELECTION], with no space in NAME"
enum { CALL_NAME, CALL_ID, CALL_AT, CALL_PERIOD, CALL_FLAGS, CALL_ELECTION, CALL_WORDS };

/* These have more exact errors than CALL_USAGE. */
struct options {
    struct span retries, due;
};

static bool parse_option(struct span option, struct job_call *call, struct options *later) {
    if (span_is(option, "overlap")) {
        call->overlap = true;
        return true;
    }
    struct span key = span_cut(&option, '=');
    if (span_is(key, "retries") || span_is(key, "due")) {
        *(span_is(key, "due") ? &later->due : &later->retries) = option;
        return option.length > 0;
    }
    if (span_is(key, "overdue")) {
        return fields_time(&option, &call->overdue_ms) && call->overdue_ms > 0;
    }
    return span_is(key, "command") &&
           parse_whole(option.text, option.length, UINT64_MAX, &call->command);
}

static bool parse_flags(struct span flags, struct job_call *call, struct options *later) {
    struct span now = span_cut(&flags, ',');
    call->now = span_is(now, "1");
    bool valid = call->now || span_is(now, "0");
    while (valid && flags.length > 0) {
        valid = parse_option(span_cut(&flags, ','), call, later);
    }
    return valid;
}

static bool parse_call(const struct span words[WORDS_MAX], struct job_call *call,
                       struct options *later) {
    unsigned char id[JOB_ID_DIGITS / 2];
    if (!parse_hex(words[CALL_ID].text, words[CALL_ID].length, id, sizeof id)) {
        return false;
    }
    format_hex(id, sizeof id, call->id);
    struct span at = words[CALL_AT], period = words[CALL_PERIOD];
    return fields_time(&at, &call->at_ms) && fields_time(&period, &call->period_ms) &&
           parse_flags(words[CALL_FLAGS], call, later);
}

static bool check_times(const struct job_call *call, struct error *error) {
    if (call->period_ms == 0 || call->period_ms > JOB_PERIOD_MAX_MS) {
        error_set(error, "the period is out of range; use 1ms to 400d");
    } else if (call->overdue_ms > JOB_OVERDUE_MAX_MS) {
        error_set(error, "overdue is out of range; use 1ms to 1200d");
    } else if (call->at_ms < clock_now().real_ns / NS_PER_MS - CALL_AGE_MAX_MS) {
        /* Times in seconds would all seem to be for the same due time, so later runs would be
         * skipped. */
        error_set(error,
                  "AT_MS %" PRId64 " is decades ago; send the time in milliseconds since 1970",
                  call->at_ms);
    } else {
        return true;
    }
    return false;
}

static bool set_due(struct job_call *call, struct span value, struct error *error) {
    char due[JOB_DUE_TEXT_SIZE], why[JOB_DUE_WHY_SIZE] = "is too long; use " JOB_DUE_FORMS;
    text_copy_printable(due, sizeof due, value.text, value.length);
    if (value.length == 0 ||
        (value.length < sizeof due &&
         job_due_parse(due, call->at_ms, call->period_ms, &call->due_ms, why))) {
        return true;
    }
    error_set(error, "due=%s: %s", due, why);
    return false;
}

/* Unlike HTTP and the command line, the socket accepts an `overdue` below the period. */
static bool set_retries(struct job_call *call, struct span value, struct error *error) {
    uint64_t number = 0;
    bool valid =
        value.length == 0 || parse_whole(value.text, value.length, JOB_RETRIES_MAX, &number);
    struct job_options_result result =
        job_options_resolve((struct job_options){.period_ns = call->period_ms * NS_PER_MS,
                                                 .overlap = call->overlap,
                                                 .has_due = call->due_ms != 0,
                                                 .has_retries = value.length > 0,
                                                 .retries = (unsigned)number});
    call->retries = result.retries;
    const char *why = valid ? result.retries_conflict : "is not valid; use a number from 0 to 99";
    if (why != nullptr) {
        char shown[32];
        text_copy_printable(shown, sizeof shown, value.text, value.length);
        error_set(error, "retries=%s: %s", shown, why);
    }
    return why == nullptr;
}

static void start_call(struct client *client, const struct span words[WORDS_MAX], size_t count) {
    struct job_call call = {.now = false};
    struct options later = {};
    char name[JOB_NAME_MAX + 1];
    if (client_reject_in_drain(client)) {
        return;
    }
    if (count > CALL_WORDS || !parse_call(words, &call, &later)) {
        client_refuse(client, ERROR_BAD_REQUEST, CALL_USAGE);
        return;
    }
    struct board_entry *entry = client_find_election(client, words[CALL_ELECTION]);
    if (entry == nullptr || !parse_name(client, words[CALL_NAME], name)) {
        return;
    }
    struct error error;
    if (!check_times(&call, &error) || !set_due(&call, later.due, &error) ||
        !set_retries(&call, later.retries, &error)) {
        client_send_error(client, ERROR_BAD_REQUEST, error.text);
        return;
    }
    client_begin(client, entry);
    client_count_ok(client);
    jobs_call(client->context, client_election(client), name, &call, client->id);
}

static void handle_end(struct client *client, struct span line) {
    uint64_t status;
    struct span verb = span_cut(&line, ' ');
    struct span number = span_cut(&line, ' ');
    bool timed_out = span_is(line, "timed-out");
    if (!span_is(verb, "ended") || !parse_whole(number.text, number.length, 255, &status) ||
        (line.length > 0 && !timed_out) ||
        !jobs_ended(client->context, client->id, (unsigned)status, timed_out)) {
        client_refuse(client, ERROR_BAD_REQUEST,
                      "a connection that runs a job accepts only ended STATUS [timed-out], once");
    }
}

const struct socket_handler job_handler = {
    .verb = "job",
    .start_words = start_call,
    .line = handle_end,
    .gone = on_gone,
};

/* --- The list --------------------------------------------------------------------------------- */

static void send_list(struct client *client, struct board_entry *entry) {
    struct json_writer json = {.length = 0};
    board_jobs_json(client->setup->board, entry, &json);
    client_send_json(client, &json);
}

static void start_read(struct client *client, struct board_entry *entry) {
    client_begin(client, entry);
    jobs_read(client->context, client_election(client), client->id);
}

const struct socket_handler jobs_handler = {.verb = "jobs", .start = send_list};
const struct socket_handler read_jobs_handler = {
    .verb = "read-jobs",
    .start = start_read,
    .gone = on_gone,
};

/* --- One job ---------------------------------------------------------------------------------- */

constexpr int NAME_SIZE = JOB_NAME_MAX + 1;

/* Keeps the connection, with the job's name as its state. Returns false after sending an error. */
static bool begin_with_name(struct client *client, const struct span words[WORDS_MAX],
                            size_t count) {
    char name[NAME_SIZE] = "";
    if (count == 0 || count > 2) {
        client_refuse(client, ERROR_BAD_REQUEST, "this request must be VERB JOB [ELECTION]");
        return false;
    }
    struct board_entry *entry = client_find_election(client, words[1]);
    if (entry == nullptr || !parse_name(client, words[0], name)) {
        return false;
    }
    memcpy(client_begin(client, entry), name, NAME_SIZE);
    return true;
}

static void start_runs(struct client *client, const struct span words[WORDS_MAX], size_t count) {
    if (begin_with_name(client, words, count)) {
        jobs_read(client->context, client_election(client), client->id);
    }
}

static void send_runs(struct client *client) {
    struct json_writer json = {.length = 0};
    if (board_runs_json(client->setup->board, client->entry, client->state, &json)) {
        client_send_json(client, &json);
    } else {
        client_send_error(client, "unknown-job",
                          "no job of this name has run; gavelctl jobs lists them");
    }
}

static void start_forget(struct client *client, const struct span words[WORDS_MAX], size_t count) {
    if (begin_with_name(client, words, count)) {
        client_count_ok(client);
        jobs_forget(client->context, client_election(client), client->state, client->id);
    }
}

const struct socket_handler runs_handler = {
    .verb = "runs",
    .start_words = start_runs,
    .state_size = NAME_SIZE,
    .gone = on_gone,
};
const struct socket_handler forget_handler = {
    .verb = "forget",
    .start_words = start_forget,
    .state_size = NAME_SIZE,
    .gone = on_gone,
};

/* --- Replies ---------------------------------------------------------------------------------- */

static void format_reply(struct job_reply reply, char *line, size_t size) {
    char due[CLOCK_TEXT_SIZE];
    switch (reply.kind) {
    case JOB_REPLY_WAIT:
        text_format(line, size, "wait %s", reply.text);
        break;
    case JOB_REPLY_RUN:
        text_format(line, size, "run %" PRIu64, reply.token);
        if (reply.due_ms != 0) {
            text_append(line, size, " %s", clock_format(reply.due_ms, due));
        }
        break;
    case JOB_REPLY_DONE:
    case JOB_REPLY_BUSY:
        text_format(line, size, "%s %s %" PRId64, reply.kind == JOB_REPLY_BUSY ? "busy" : "done",
                    reply.holder, reply.age_ms);
        break;
    case JOB_REPLY_OK:
        text_format(line, size, "ok");
        break;
    case JOB_REPLY_ERROR:
        text_format(line, size, "error %s %s", reply.code, reply.text);
        break;
    }
}

void job_socket_reply(void *socket, uint64_t caller, struct job_reply reply) {
    struct client *client = socket_find_client(*(struct socket_server **)socket, caller);
    if (client == nullptr || client->handler == nullptr) {
        return;
    }
    const struct socket_handler *handler = client->handler;
    if (job_reply_is_last(reply)) {
        client_end(client);
    }
    if (reply.kind == JOB_REPLY_OK && handler == &read_jobs_handler) {
        send_list(client, client->entry);
    } else if (reply.kind == JOB_REPLY_OK && handler == &runs_handler) {
        send_runs(client);
    } else {
        char line[LINE_MAX_BYTES];
        format_reply(reply, line, strlen("wait ") + JOB_REPLY_TEXT_SIZE);
        text_append(line, sizeof line, "\n");
        client_send(client, line, strlen(line));
    }
}
