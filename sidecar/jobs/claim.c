#include "jobs/claim.h"

#include "base/hash.h"
#include "base/minmax.h"
#include "base/parse.h"
#include "jobs/words.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define FORMAT_VERSION 1

/* --- The record as text ----------------------------------------------------------------------- */

void job_record_format(const struct job_record *record, char text[STORE_RECORD_TEXT_MAX + 1]) {
    int length =
        snprintf(text, STORE_RECORD_TEXT_MAX + 1,
                 "%d %" PRIu64 " %s %" PRId64 " %" PRId64 " %" PRId64 " %" PRId64 " %" PRId64
                 " %" PRId64 " %d %u %" PRIu64 " %" PRIu32 " %s",
                 FORMAT_VERSION, record->token, record->id, record->due_ms, record->started_ms,
                 record->ended_ms, record->success_ms, record->period_ms, record->lease_ms,
                 (int)record->state, record->status, record->beats, record->mark, record->holder);
    assert(length > 0 && length <= STORE_RECORD_TEXT_MAX);
    (void)length;
}

bool job_record_parse(const char *text, struct job_record *record) {
    uint64_t version, state, status, mark;
    memset(record, 0, sizeof *record);
    bool valid = words_number(&text, FORMAT_VERSION, &version) && version == FORMAT_VERSION &&
                 words_number(&text, TOKEN_MAX, &record->token) && record->token > 0 &&
                 words_text(&text, record->id, sizeof record->id) &&
                 words_time(&text, &record->due_ms) && words_time(&text, &record->started_ms) &&
                 words_time(&text, &record->ended_ms) && words_time(&text, &record->success_ms) &&
                 words_time(&text, &record->period_ms) && words_time(&text, &record->lease_ms) &&
                 words_number(&text, JOB_VOID, &state) && words_number(&text, 255, &status) &&
                 words_number(&text, UINT64_MAX, &record->beats) &&
                 words_number(&text, UINT32_MAX, &mark) &&
                 words_text(&text, record->holder, sizeof record->holder);
    if (!valid) {
        return false;
    }
    record->state = (enum job_state)state;
    record->status = (unsigned)status;
    record->mark = (uint32_t)mark;
    return true;
}

uint32_t job_server_mark(const char *server) {
    uint32_t hash = fnv32(FNV32_START, server, strlen(server));
    return server[0] == '\0' ? 0 : hash != 0 ? hash : 1;
}

uint32_t job_loss_mark(const char *identity, int64_t now_ns) {
    uint32_t hash = fnv32(FNV32_START, identity, strlen(identity));
    hash = fnv32(hash, &now_ns, sizeof now_ns);
    return hash != 0 ? hash : 1;
}

static void mark_text(char text[STORE_RECORD_TEXT_MAX + 1], uint32_t mark) {
    struct job_record record;
    if (job_record_parse(text, &record)) {
        record.mark = mark;
        job_record_format(&record, text);
    }
}

static bool is_newer_text(const char *one, const char *other) {
    struct job_record records[2];
    return job_record_parse(one, &records[0]) && job_record_flaw(&records[0]) == NULL &&
           job_record_parse(other, &records[1]) && job_is_newer(&records[0], &records[1]);
}

static bool is_sure_text(const char *text, const char *server) {
    struct job_record record;
    return !job_record_parse(text, &record) || job_is_sure(&record, job_server_mark(server));
}

static bool is_void_of(const struct job_record *record, uint64_t token) {
    return record->state == JOB_VOID && strcmp(record->id, job_void(record, token).id) == 0;
}

/* While a rollout changes the period, the shorter one counts. A daily job that becomes monthly may
 * be due again two days after its last run, and the new period alone would skip that month. In the
 * other direction, the old period alone would skip two weeks of daily runs. */
bool job_is_due_after(const struct job_record *record, int64_t at_ms, int64_t period_ms) {
    if (record->period_ms > 0) {
        period_ms = min_i64(period_ms, record->period_ms);
    }
    return 2 * (at_ms - record->due_ms) >= period_ms;
}

/* A higher token is not enough, because it may come from a clock that is ahead. A record that is
 * still running may be a claim that has failed, so it replaces no run. One that has ended is what
 * any sidecar would write back if it had read it. */
static bool supersedes_text(const char *one, const char *other) {
    struct job_record found, current;
    if (!is_newer_text(one, other) || !job_record_parse(one, &found) ||
        !job_record_parse(other, &current) || is_void_of(&current, found.token)) {
        return false;
    }
    if (current.token == JOB_EMPTY_TOKEN) {
        return true;
    }
    bool is_later = job_is_due_after(&current, found.due_ms, found.period_ms);
    return is_later && found.state != JOB_RUNNING;
}

const struct record_rules job_record_rules = {.mark_loss = mark_text,
                                              .is_newer = is_newer_text,
                                              .is_sure = is_sure_text,
                                              .supersedes = supersedes_text};

/* --- What a sidecar remembers ----------------------------------------------------------------- */

/* Whether `run` went on after a void record took it for over, on a server that was cut off. */
static bool outlives(const struct job_record *run, const struct job_record *voided) {
    return voided->state == JOB_VOID && run->beats > voided->beats;
}

bool job_is_newer(const struct job_record *one, const struct job_record *other) {
    if (one == NULL || other == NULL) {
        return one != NULL;
    }
    if (one->token != other->token) {
        return one->token > other->token;
    }
    if (outlives(one, other) || outlives(other, one)) {
        return one->beats > other->beats;
    }
    bool one_ended = one->state != JOB_RUNNING;
    bool other_ended = other->state != JOB_RUNNING;
    return one_ended != other_ended ? one_ended : one->beats > other->beats;
}

struct job_record job_void(const struct job_record *before, uint64_t token) {
    struct job_record record = *before;
    record.state = JOB_VOID;
    (void)snprintf(record.id, sizeof record.id, "%" PRIu64, token);
    return record;
}

bool job_is_sure(const struct job_record *stored, uint32_t server_mark) {
    return stored != NULL && stored->mark != 0 && stored->mark == server_mark;
}

static void remember_doubt(struct job_memory *memory, const struct job_record *stored,
                           uint32_t server_mark, int64_t sent_ns) {
    if (job_is_sure(stored, server_mark)) {
        memory->doubt_since_ns = 0;
        return;
    }
    uint64_t key = (uint64_t)server_mark << 32 | (stored != NULL ? stored->mark : UINT32_MAX);
    if (memory->doubt_since_ns == 0 || key != memory->doubt_key || memory->unanswered) {
        memory->doubt_since_ns = sent_ns;
        memory->doubt_key = key;
        memory->still_since_ns = sent_ns; /* a beat may be among the lost writes */
    }
}

/* The greatest token that has been claimed, as far as the record says. */
static uint64_t claimed_token(const struct job_record *record) {
    uint64_t token = 0;
    if (record->state == JOB_VOID) {
        (void)parse_whole(record->id, strlen(record->id), TOKEN_MAX, &token);
    }
    return token > record->token ? token : record->token;
}

/* Notices when we are about to write over a void record again. See leaves_void() in step.c. */
static void remember_void(struct job_memory *memory, const struct job_record *stored,
                          int64_t sent_ns) {
    uint64_t token = 0;
    if (stored != NULL && job_is_newer(&memory->newest, stored) &&
        claimed_token(stored) > memory->newest.token) {
        token = claimed_token(stored);
    }
    if (token == 0 || memory->unanswered) {
        memory->void_back_ns = 0;
    } else if (memory->has_met_void && token != memory->voided_token) {
        memory->void_back_ns = sent_ns;
    }
    memory->voided_token = token;
    if (token != 0) {
        memory->has_met_void = true;
    } else if (memory->doubt_since_ns == 0) {
        memory->has_met_void = false;
    }
}

void job_remember(struct job_memory *memory, const struct job_record *stored, uint32_t server_mark,
                  int64_t sent_ns) {
    const struct job_record *newest = memory->known ? &memory->newest : NULL;
    assert(sent_ns >= memory->read_ns);
    /* While tokens are ahead of the clock, as with --token-floor, a claim may get the token of a
     * run that the store has lost. Taking that claim back must not cancel our run. A void record
     * has lost its run's id. */
    bool is_ours =
        memory->newest.token == memory->started_token &&
        (memory->newest.state == JOB_VOID || strcmp(memory->newest.id, memory->started_id) == 0);
    if (stored != NULL && newest != NULL && is_void_of(stored, newest->token) && !is_ours) {
        /* It has never been a run, and may have hidden one that the store has lost. */
        bool hid = memory->former.token > stored->token;
        memory->newest = hid ? memory->former : memory->newest;
        memory->alive_at_ns = 0;
        memory->former.token = 0;
        newest = hid ? newest : NULL;
    }
    remember_doubt(memory, stored, server_mark, sent_ns);
    if (stored != NULL && job_is_newer(stored, newest)) {
        /* Else it may be old: written back after a loss, or unknown to the last server. */
        bool beaten = memory->known && server_mark == memory->server_mark &&
                      (job_is_sure(stored, server_mark) || stored->token == memory->newest.token);
        memory->alive_at_ns = beaten ? memory->read_ns : 0;
        bool replaces_ours = is_ours && strcmp(stored->id, memory->started_id) != 0;
        if (newest != NULL && (stored->token > newest->token || replaces_ours)) {
            memory->former = *newest;
        }
        memory->newest = *stored;
        memory->known = true;
        memory->still_since_ns = sent_ns;
    } else if (memory->unanswered || job_is_newer(newest, stored)) {
        memory->still_since_ns = sent_ns; /* the run had no chance to beat */
    }
    remember_void(memory, stored, sent_ns);
    memory->read_ns = sent_ns;
    memory->server_mark = server_mark;
    memory->unanswered = false;
}

void job_no_answer(struct job_memory *memory) {
    memory->unanswered = true;
}

void job_held_up(struct job_memory *memory, int64_t lost_ns, int64_t now_ns) {
    assert(lost_ns >= 0);
    memory->still_since_ns = min_i64(memory->still_since_ns + lost_ns, now_ns);
    if (memory->doubt_since_ns != 0) {
        memory->doubt_since_ns = min_i64(memory->doubt_since_ns + lost_ns, now_ns);
    }
}

bool job_must_restore(const struct job_memory *memory, const struct job_record *stored,
                      uint32_t loss_mark, struct job_record *record) {
    *record = memory->known
                  ? memory->newest
                  : (struct job_record){
                        .token = JOB_EMPTY_TOKEN, .id = "-", .state = JOB_VOID, .holder = "-"};
    record->mark = loss_mark;
    return job_is_newer(record, stored);
}

bool job_matters(const struct job_memory *memory, int64_t now_ms) {
    const struct job_record *newest = &memory->newest;
    int64_t age_ms = now_ms - newest->started_ms - JOB_CLOCK_ERROR_MS; /* by the slowest clock */
    return memory->known && (newest->state == JOB_RUNNING || 2 * age_ms < newest->period_ms);
}

/* --- The rule --------------------------------------------------------------------------------- */

/* Whether the last scheduled run was for the same due time as this call, or for a later one. */
static bool is_served(const struct job_record *record, const struct job_call *call,
                      int64_t now_ms) {
    bool plausible = record->due_ms != 0 && record->due_ms <= now_ms + JOB_CLOCK_ERROR_MS;
    return plausible && !job_is_due_after(record, call->at_ms, call->period_ms);
}

enum job_verdict job_decide(const struct job_memory *memory, const struct job_call *call,
                            int64_t called_ns, int64_t doubt_ns, int64_t now_ms,
                            int64_t *wait_until_ns) {
    const struct job_record *newest = &memory->newest;
    assert(call->period_ms > 0 && call->period_ms <= JOB_PERIOD_MAX_MS);
    *wait_until_ns = memory->read_ns;
    if (memory->known && newest->state != JOB_VOID && strcmp(newest->id, call->id) == 0) {
        return newest->state == JOB_RUNNING ? JOB_RESUME : JOB_DONE;
    }
    if (memory->known && !call->now && is_served(newest, call, now_ms)) {
        return JOB_DONE;
    }
    if (memory->known && newest->state == JOB_RUNNING && !call->overlap) {
        *wait_until_ns = memory->still_since_ns + newest->lease_ms * NS_PER_MS;
        if (memory->read_ns < *wait_until_ns) {
            return memory->alive_at_ns >= called_ns ? JOB_BUSY : JOB_WATCH;
        }
    }
    if (memory->doubt_since_ns != 0 && doubt_ns > 0) {
        /* A server that hides its identity may have been replaced at any time. */
        bool hidden = memory->doubt_key >> 32 == 0;
        int64_t since_ns =
            hidden ? max_i64(memory->doubt_since_ns, called_ns) : memory->doubt_since_ns;
        *wait_until_ns = since_ns + doubt_ns;
        if (memory->read_ns < *wait_until_ns) {
            return JOB_WAIT_NEWER;
        }
    }
    return JOB_START;
}

const char *job_record_flaw(const struct job_record *record) {
    if (claimed_token(record) >= TOKEN_MAX) {
        return "its token cannot rise any further";
    }
    if (record->lease_ms > JOB_LEASE_MAX_MS) {
        return "its lease is longer than any ttl";
    }
    return record->beats == UINT64_MAX ? "its count of beats cannot rise any further" : NULL;
}

struct job_record job_forgotten(const struct job_memory *memory, int64_t now_ms) {
    struct job_record record = memory->known ? memory->newest : (struct job_record){.holder = "-"};
    record.token = memory->known ? claimed_token(&record) + 1 : JOB_EMPTY_TOKEN + 1;
    record.state = JOB_VOID;
    record.started_ms = record.success_ms = 0;
    record.ended_ms = now_ms;
    memcpy(record.id, "-", sizeof "-");
    return record;
}

struct job_record job_start(const struct job_memory *memory, const struct job_call *call,
                            const char *holder, uint32_t server_mark, int64_t ttl_ns,
                            int64_t now_ms) {
    struct job_record record = {.due_ms = call->at_ms, .period_ms = call->period_ms};
    uint64_t floor = 0;
    if (memory->known) {
        floor = claimed_token(&memory->newest);
        record.success_ms = memory->newest.success_ms;
    }
    if (call->now) { /* the schedule goes on as if this run had not been */
        record.due_ms = memory->newest.due_ms;
        record.period_ms = record.due_ms != 0 ? memory->newest.period_ms : call->period_ms;
    }
    /* The time, because a store that has lost everything must not begin again at 1. */
    record.token = now_ms > 0 && (uint64_t)now_ms > floor ? (uint64_t)now_ms : floor + 1;
    record.started_ms = now_ms;
    record.lease_ms = max_i64(JOB_LEASE_MIN_MS, ttl_ns / NS_PER_MS);
    record.mark = server_mark;
    memcpy(record.id, call->id, sizeof record.id);
    (void)snprintf(record.holder, sizeof record.holder, "%s", holder);
    assert(record.holder[0] != '\0');
    return record;
}
