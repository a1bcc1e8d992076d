#include "jobs/job.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/minmax.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int64_t DAY_MS = 86400000;
constexpr int64_t KEPT_MS = 100 * DAY_MS;
constexpr int KEPT_PERIODS = 3;
constexpr int NEW_TTLS = 3; /* a first call waits for one ttl, and longer on a slow store */

struct job *job_find(const struct job_set *set, const char *key) {
    for (size_t i = 0; i < set->count; i++) {
        if (strcmp(set->all[i]->key, key) == 0) {
            return set->all[i];
        }
    }
    return nullptr;
}

struct job *job_add(struct job_set *set, const char *key) {
    assert(job_key_is_valid(key));
    char hash[JOB_HASH_LENGTH + 1];
    struct job *job = memory_zeroed(1, sizeof *job);
    job->setup = set->setup;
    job->election = set->setup->elections[set->election];
    job->named = !job_key_is_hash(key);
    job->detail_reads = 1;
    job_key_hash(key, hash);
    snprintf(job->key, sizeof job->key, "%s", key);
    snprintf(job->name, sizeof job->name, "%s", key);
    snprintf(job->record.name, sizeof job->record.name, "job.%s", key);
    snprintf(job->runs.name, sizeof job->runs.name, "runs.%s", hash);
    snprintf(job->spelling.name, sizeof job->spelling.name, "name.%s", hash);
    set->all = memory_grow(set->all, set->count + 1, sizeof(struct job *));
    set->all[set->count++] = job;
    return job;
}

void job_free(struct job *job) {
    assert(list_is_empty(&job->callers));
    cache_free(&job->record);
    cache_free(&job->runs);
    cache_free(&job->spelling);
    free(job);
}

int64_t job_now_ms(void) {
    return clock_now().real_ns / NS_PER_MS;
}

void job_write(struct job *job, const struct job_record *record) {
    char text[STORE_RECORD_TEXT_MAX + 1];
    assert(job->read && !job->record.replace);
    job_record_format(record, text);
    cache_replace(&job->record, text);
}

bool job_has_run(const struct job *job) {
    return job->recovery.newest.started_ms != 0;
}

bool job_is_running(const struct job *job) {
    return job->recovery.known && job->recovery.newest.state == JOB_RUNNING && !job->vanished;
}

bool job_is_forgotten(const struct job *job) {
    return !job_has_run(job) && job->recovery.newest.token > JOB_EMPTY_TOKEN;
}

bool job_is_new(const struct job *job) {
    bool recent = job->recovery.read_ns - job->used_ns < NEW_TTLS * job->setup->ttl_ns;
    return !job->read || (job->flaw == nullptr && !job_has_run(job) && recent);
}

static bool is_idle(const struct job *job) {
    return job->read && job->flaw == nullptr && list_is_empty(&job->callers) &&
           !job_is_running(job);
}

/* Whether its last use was `min_ms` ago, and so long that an alert has had time to fire. */
static bool is_older(const struct job *job, int64_t min_ms) {
    const struct job_record *newest = &job->recovery.newest;
    int64_t kept_ms = max_i64(KEPT_PERIODS * newest->period_ms, 2 * job->history.overdue_ms);
    return job_now_ms() - max_i64(newest->started_ms, newest->ended_ms) > max_i64(kept_ms, min_ms);
}

bool job_is_spare(const struct job *job) {
    return is_idle(job) && (job_has_run(job) ? is_older(job, DAY_MS) : !job_is_new(job));
}

bool job_is_retired(const struct job *job) {
    bool missing = job->record.stored == nullptr;
    if (!is_idle(job)) {
        return false;
    }
    if (missing && job->place == JOB_NO_ROOM &&
        !recovery_can_prevent_a_run(&job->recovery, job_now_ms())) {
        return true; /* another sidecar has evicted it */
    }
    if (missing && job->recovery.newest.token <= JOB_EMPTY_TOKEN) {
        return job->place != JOB_LISTED || !job_is_new(job);
    }
    /* An empty record stays for its periods too: the next call then starts without a wait. */
    int64_t min_ms = job_has_run(job) ? KEPT_MS : job_is_forgotten(job) ? DAY_MS : 0;
    return job_is_spare(job) &&
           (job->evicted || job->place == JOB_NO_ROOM || is_older(job, min_ms));
}

bool job_is_erased(const struct job *job) {
    return job->record.stored == nullptr && job->runs.stored == nullptr &&
           job->spelling.stored == nullptr && job_is_retired(job);
}
