#include "jobs/callers.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/text.h"

#include <stdlib.h>
#include <string.h>

constexpr int COMMAND_WARNING_MS = 3600000;
/* The claim of a caller that has gone may still reach the store. We watch for it until a period and
 * this much more have passed. */
constexpr int LATE_CLAIM_MS = 3600000;
/* For one job, we do that for at most this many callers. */
constexpr int LATE_CLAIMS_MAX = 16;

/* Every change of phase. A call begins in CALL_WAITING or CALL_FORGETTING. It gets its last reply
 * there, or in CALL_SAVING. */
static const bool may_change[CALL_PHASES][CALL_PHASES] = {
    [CALL_WAITING][CALL_CLAIMING] = true,  /* the job is free, or an old claim has arrived */
    [CALL_WAITING][CALL_RESUMING] = true,  /* the record already has this call's run */
    [CALL_WAITING][CALL_RUNNING] = true,   /* a run over HTTP has outlived our last process */
    [CALL_CLAIMING][CALL_CLAIMING] = true, /* the store shows one of its claims */
    [CALL_CLAIMING][CALL_RUNNING] = true,  /* the store has confirmed the claim in time */
    [CALL_CLAIMING][CALL_VOIDING] = true,  /* too late, another server, or the caller is gone */
    [CALL_CLAIMING][CALL_WAITING] = true,  /* another call was faster, or the write was lost */
    [CALL_VOIDING][CALL_WAITING] = true,   /* the claim has left the record */
    [CALL_RESUMING][CALL_RUNNING] = true,  /* the store has confirmed the beat in time */
    [CALL_RESUMING][CALL_ENDING] = true,   /* it has, but the caller is gone */
    [CALL_RESUMING][CALL_WAITING] = true,  /* the beat has failed, or was late */
    [CALL_RUNNING][CALL_ENDING] = true,    /* the command has ended, or the caller is gone */
    [CALL_ENDING][CALL_SAVING] = true,     /* the record has the end, or another run */
    [CALL_FORGETTING][CALL_SAVING] = true, /* the record shows the job as forgotten */
};

void callers_set_phase(struct caller *caller, enum phase phase) {
    assert(may_change[caller->phase][phase]);
    caller->phase = phase;
}

/* A command may change for good, or contain the date. Two jobs meet at a due time, or alternate.
 * Calls that name their due time come all day, so for them only the alternation says anything. */
static void check_command(struct job *job, const struct job_call *call) {
    uint64_t suppressed;
    if (call->command == 0 || call->now) {
        return;
    }
    bool same_due = call->due_ms == 0 && job->command != 0 &&
                    2 * (call->at_ms - job->command_ms) < call->period_ms;
    job->command_ms = call->at_ms;
    if (call->command == job->command) {
        return;
    }
    if ((same_due || call->command == job->command_before) &&
        log_allow(&job->command_warning, COMMAND_WARNING_MS, &suppressed)) {
        log_event(LOG_WARN, "job-command-differs", LOG_TEXT("election", job->election),
                  LOG_TEXT("job", job->name),
                  LOG_TEXT("detail", "the last call of this name had another command, and only one "
                                     "runs per due time; give each job a name of its own"));
    }
    job->command_before = job->command;
    job->command = call->command;
}

void callers_add(struct job *job, uint64_t id, const struct job_call *call) {
    struct caller *caller = memory_zeroed(1, sizeof *caller);
    caller->id = id;
    caller->called_ns = clock_now().boot_ns;
    caller->phase = call != nullptr ? CALL_WAITING : CALL_FORGETTING;
    if (call != nullptr) {
        caller->call = *call;
        check_command(job, call);
    }
    list_append(&job->callers, &caller->link);
}

struct caller *callers_find(const struct job *job, uint64_t id) {
    LIST_EACH (caller, &job->callers, struct caller, link) {
        if (caller->id == id && !caller->gone) {
            return caller;
        }
    }
    return nullptr;
}

struct caller *callers_first(const struct job *job, enum phase phase) {
    LIST_EACH (caller, &job->callers, struct caller, link) {
        if (caller->phase == phase) {
            return caller;
        }
    }
    return nullptr;
}

static void remove_caller(struct job *job, struct caller *caller) {
    list_remove(&job->callers, &caller->link);
    free(caller);
}

void callers_reply(const struct job *job, const struct caller *caller, struct job_reply reply) {
    if (!caller->gone) {
        job->setup->reply(job->setup->context, caller->id, reply);
    }
}

void callers_dismiss(struct job *job, struct caller *caller, struct job_reply reply) {
    list_remove(&job->callers, &caller->link);
    callers_reply(job, caller, reply);
    free(caller);
}

void callers_dismiss_all(struct job *job, enum phase phase, struct job_reply reply) {
    LIST_EACH (caller, &job->callers, struct caller, link) {
        if (caller->phase == phase) {
            callers_dismiss(job, caller, reply);
        }
    }
}

void callers_tell(const struct job *job, struct caller *caller, const char *why) {
    if (strncmp(why, caller->told, sizeof caller->told - 1) != 0) {
        text_format(caller->told, sizeof caller->told, "%s", why);
        callers_reply(job, caller,
                      (struct job_reply){.kind = JOB_REPLY_WAIT, .text = caller->told});
    }
}

void callers_tell_waiting(const struct job *job, const char *why) {
    LIST_EACH (caller, &job->callers, struct caller, link) {
        if (caller->phase == CALL_WAITING || caller->phase == CALL_CLAIMING) {
            callers_tell(job, caller, why);
        }
    }
}

/* The same call on a new connection; NULL: there is none. */
static struct caller *find_successor(const struct job *job, const struct caller *caller) {
    LIST_EACH (other, &job->callers, struct caller, link) {
        if (!other->gone && strcmp(other->call.id, caller->call.id) == 0) {
            return other;
        }
    }
    return nullptr;
}

/* A claim may be written late even after the record has changed, because a failover can bring the
 * old one back. It must then be taken back, or its due time would count as served. */
static bool may_claim_late(const struct caller *caller) {
    int64_t watch_ns = (caller->call.period_ms + LATE_CLAIM_MS) * NS_PER_MS;
    return caller->lowest_token != 0 && clock_now().boot_ns - caller->claimed_ns < watch_ns;
}

void callers_drop_gone(struct job *job) {
    size_t kept = 0;
    LIST_EACH (caller, &job->callers, struct caller, link) {
        if (!caller->gone || (caller->phase != CALL_WAITING && caller->phase != CALL_FORGETTING)) {
            continue;
        }
        struct caller *successor =
            caller->lowest_token != 0 ? find_successor(job, caller) : nullptr;
        if (successor != nullptr && successor->lowest_token == 0) {
            successor->lowest_token = caller->lowest_token;
            successor->before = caller->before;
            successor->claimed_ns = caller->claimed_ns;
        }
        if (successor == nullptr && kept < LATE_CLAIMS_MAX && may_claim_late(caller)) {
            kept++;
        } else {
            remove_caller(job, caller);
        }
    }
}

void callers_free(struct job *job) {
    LIST_EACH (caller, &job->callers, struct caller, link) {
        remove_caller(job, caller);
    }
}
