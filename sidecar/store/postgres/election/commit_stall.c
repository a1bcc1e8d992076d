#include "store/postgres/election/commit_stall.h"

#include "base/minmax.h"

#include <string.h>

#define LOCK_NOT_AVAILABLE "55P03"
/* A failed commit counts for this many ttls, because other replicas may have their turns before our
 * next attempt. */
constexpr int FAILURE_COUNTS_TTLS = 3;
/* This stands for the activity of a backend whose connection we have closed. */
constexpr int ABANDONED = -1;

void pg_commit_stall_reset(struct pg_commit_stall *stall) {
    *stall = (struct pg_commit_stall){.own_token = stall->own_token};
}

bool pg_commit_stall_watches(struct pg_commit_stall *stall, const struct pg_params *params,
                             bool anyway, int64_t now_ns) {
    if (!anyway && (!params->commits || now_ns < stall->watch_at_ns)) {
        return false;
    }
    stall->watch_at_ns = now_ns + params->setup->ttl_ns / 8;
    return true;
}

static void watch_holder(struct pg_commit_stall *stall, const struct store_setup *setup,
                         const struct store_reply *reply, int64_t now_ns) {
    bool abandoned = stall->activity == ABANDONED ||
                     (reply->holder_nonce_known && reply->token == stall->own_token);
    int64_t activity = abandoned ? ABANDONED : reply->activity;
    if (activity == 0) { /* this poll has not read it */
        return;
    }
    if (activity != stall->activity) {
        /* An idle session ends after the holder's ttl + margin. We don't know its margin. */
        stall->activity = activity;
        stall->silent_at_ns =
            now_ns + max_i64(setup->ttl_ns, reply->longest_ttl_ns) + 2 * setup->margin_ns;
    }
    stall->holder_is_silent = reply->sent.boot_ns >= stall->silent_at_ns;
}

void pg_commit_stall_record_outcome(struct pg_commit_stall *stall, const struct pg_params *params,
                                    const struct store_reply *reply, int64_t now_ns) {
    /* Polls stop naming the holder once its release has begun, but its backend may still hang. */
    bool has_holder = reply->outcome == OUTCOME_NO && reply->held && !reply->other_program &&
                      reply->reason != REASON_FOREIGN_VALUE;
    if (reply->outcome == OUTCOME_YES) {
        stall->own_token = reply->token;
    }
    if (!has_holder || reply->token != stall->token) {
        stall->token = reply->token;
        stall->activity = 0;
        stall->holder_is_silent = false;
    }
    if (reply->outcome == OUTCOME_YES || reply->holder_nonce_known) { /* the row has a new grant */
        stall->failed_until_ns = 0;
        stall->astray_since_ns = 0;
    }
    if (has_holder && params->commits) {
        watch_holder(stall, params->setup, reply, now_ns);
    }
}

void pg_commit_stall_record_commit(struct pg_commit_stall *stall, const struct pg_params *params,
                                   const struct pg_reply *reply, int64_t now_ns) {
    const PGresult *row = reply != nullptr ? pg_find_result(reply, "row") : nullptr;
    if (PQntuples(row) == 1 && pg_is_true(pg_value(row, 0, "here"))) {
        stall->astray_since_ns = 0;
    } else if (PQntuples(row) == 1 && stall->astray_since_ns == 0) {
        stall->astray_since_ns = now_ns;
    }
    bool failed_before = now_ns < stall->failed_until_ns;
    if (reply == nullptr || reply->warned ||
        (failed_before && strcmp(reply->sqlstate, LOCK_NOT_AVAILABLE) == 0)) {
        stall->answered = stall->answered && failed_before;
        stall->failed_until_ns = now_ns + FAILURE_COUNTS_TTLS * params->silence_ns;
    }
}

void pg_commit_stall_record_read(struct pg_commit_stall *stall, int64_t now_ns) {
    stall->answered = now_ns < stall->failed_until_ns;
}

bool pg_commits_hang(const struct pg_commit_stall *stall, int64_t now_ns) {
    return stall->holder_is_silent || (stall->answered && now_ns < stall->failed_until_ns);
}

bool pg_commit_stall_is_reason_to_look(const struct pg_commit_stall *stall,
                                       const struct pg_params *params, int64_t now_ns) {
    bool astray =
        stall->astray_since_ns != 0 && now_ns - stall->astray_since_ns >= params->setup->ttl_ns / 2;
    return params->commits && (astray || pg_commits_hang(stall, now_ns));
}

/* An identity is "SYSTEM/TIMELINE/START", with "-" for a hidden part. The last two have a fixed
 * width. SYSTEM may be negative. */
bool pg_identity_is_whole(const char *identity) {
    return strstr(identity, "-/") == nullptr && strstr(identity, "/-") == nullptr;
}

bool pg_is_later_primary(const char *found, const char *ours) {
    bool whole = pg_identity_is_whole(ours) && strlen(found) == strlen(ours);
    return whole && strncmp(found, ours, strcspn(ours, "/") + 1) == 0 && strcmp(found, ours) > 0;
}
