#include "store/kv/cas_lock.h"

#include "base/minmax.h"

#include <assert.h>
#include <string.h>

#define WRITES_MAX 4                  /* for one request */
#define UNCONFIRMED_MAX 3             /* then the grant is left to expire */
#define IDLE_MAX_NS (55 * NS_PER_S)   /* servers drop idle connections and logins */
#define WAIT_MAX_NS (3600 * NS_PER_S) /* the longest ttl that an election accepts */

/* --- What we know of the record --------------------------------------------------------------- */

bool cas_is_held(const struct cas_record *record) {
    return record->state == CAS_WAITING || record->state == CAS_HELD;
}

static bool has_nonce(const struct cas_record *record, const unsigned char *nonce) {
    return record->has_nonce && memcmp(record->nonce, nonce, NONCE_BYTES) == 0;
}

static bool has_version(const struct cas_record *record, const char *version) {
    size_t i = 0;
    while (version[i] != '\0' && version[i] == record->version[i]) {
        i++;
    }
    return version[i] == record->version[i];
}

/* A new version alone is no renewal: someone may have set a label. */
static bool is_same(const struct cas_record *a, const struct cas_record *b) {
    return a->state == b->state && a->token == b->token && a->beat == b->beat &&
           a->digest == b->digest && memcmp(a->nonce, b->nonce, NONCE_BYTES) == 0;
}

/* Returns whether the contents have changed. */
static bool observe(struct cas_lock *lock, const struct cas_record *record, int64_t now_ns) {
    assert(record->token <= TOKEN_MAX && record->ttl_ns >= 0);
    bool changed = lock->first_seen_ns == 0 || !is_same(&lock->record, record);
    if (changed) {
        lock->first_seen_ns = now_ns;
        lock->reappeared = false;
    } else if (record->state == CAS_WAITING && !has_version(record, lock->record.version)) {
        /* All absent records are alike, so a late copy of the write that created this one can
         * succeed again, after others have led. */
        lock->reappeared = true;
    }
    lock->record = *record;
    /* Made by hand or by another program, perhaps in place of a leader's record. */
    if (cas_is_held(record) && !record->has_nonce && record->token == 0) {
        lock->record.ttl_ns = max_i64(record->ttl_ns, lock->request.wait_ns);
    }
    lock->seen_token = max_u64(lock->seen_token, record->token);
    lock->longest_ttl_ns =
        max_i64(lock->longest_ttl_ns, record->ttl_ns < WAIT_MAX_NS ? record->ttl_ns : WAIT_MAX_NS);
    return changed;
}

/* The holder sent its last write before we first saw it, so its lease ends before this time. */
static int64_t expiry_ns(const struct cas_lock *lock) {
    return lock->first_seen_ns + lock->record.ttl_ns;
}

static uint64_t largest_token(const struct cas_lock *lock) {
    return max_u64(lock->seen_token, lock->request.seen_token);
}

/* Whether we know of a later grant than the record does, as after a restore from a backup. */
static bool is_behind(const struct cas_lock *lock) {
    return lock->record.token < largest_token(lock);
}

/* Whether the record shows the grant that the request is about. */
static bool is_ours(const struct cas_lock *lock) {
    const struct cas_record *record = &lock->record;
    return cas_is_held(record) && has_nonce(record, lock->request.nonce) &&
           !has_nonce(record, lock->abandoned) && record->token >= lock->seen_token;
}

static bool may_take(const struct cas_lock *lock, int64_t now_ns) {
    if (!cas_is_held(&lock->record)) {
        return lock->record.state != CAS_FOREIGN;
    }
    /* A grant on an old record waits anyway. Other programs don't keep tokens up to date. */
    return now_ns >= expiry_ns(lock) || (is_behind(lock) && lock->record.has_nonce);
}

/* Why a grant that replaces the record has to wait. */
static enum prior_doubt takeover_doubt(const struct cas_lock *lock) {
    if (lock->record.state == CAS_ABSENT || lock->record.state == CAS_FREE || lock->reappeared) {
        return DOUBT_NO_RECORD;
    }
    return is_behind(lock) ? DOUBT_TOKEN_BEHIND : DOUBT_NONE;
}

/* --- Replies ---------------------------------------------------------------------------------- */

static struct cas_action reply_with(const struct cas_lock *lock, enum outcome outcome) {
    return (struct cas_action){.type = CAS_REPLY,
                               .reply = {.outcome = outcome,
                                         .sent = lock->sent,
                                         .token = lock->record.token,
                                         .longest_ttl_ns = lock->longest_ttl_ns,
                                         .held_since_ms = lock->record.since_ms,
                                         .expires_in_ns = -1,
                                         .vouched = true}};
}

static struct cas_action reply_unsure(const struct cas_lock *lock, enum election_reason reason,
                                      const char *problem) {
    return (struct cas_action){
        .type = CAS_REPLY,
        .reply = {.outcome = OUTCOME_UNSURE, .reason = reason, .sent = lock->sent},
        .problem = problem};
}

static struct cas_action reply_yes(const struct cas_lock *lock) {
    struct cas_action action = reply_with(lock, OUTCOME_YES);
    /* The record decides, because an earlier attempt than the last one may have made the grant. */
    if (lock->record.state == CAS_HELD) {
        action.reply.prior = lock->prior;
    }
    action.reply.doubt = lock->doubt;
    if (lock->request.op == OP_ACQUIRE) {
        action.reply.prior_token = lock->prior_token;
        memcpy(action.reply.holder, lock->prior_holder, sizeof action.reply.holder);
    }
    return action;
}

static struct cas_action reply_no(const struct cas_lock *lock, int64_t now_ns) {
    const struct cas_record *record = &lock->record;
    struct cas_action action = reply_with(lock, OUTCOME_NO);
    struct store_reply *reply = &action.reply;
    reply->reason = lock->request.op == OP_ACQUIRE ? REASON_HELD_BY_OTHER : REASON_RENEWAL_REFUSED;
    if (record->state == CAS_FOREIGN) {
        reply->reason = REASON_FOREIGN_VALUE;
        reply->held = true;
    } else if (cas_is_held(record) && now_ns < expiry_ns(lock)) {
        reply->held = true;
        reply->expires_in_ns = expiry_ns(lock) - now_ns;
        memcpy(reply->holder, record->holder, sizeof reply->holder);
        memcpy(reply->holder_nonce, record->nonce, NONCE_BYTES);
        /* An election that recognised its ended grant would release it again and again. */
        reply->holder_nonce_known = record->has_nonce && !has_nonce(record, lock->abandoned);
    }
    return action;
}

/* --- Writes ----------------------------------------------------------------------------------- */

static uint64_t mint(const struct cas_lock *lock, struct instant now) {
    uint64_t clock_ms = (uint64_t)max_i64(now.real_ns / NS_PER_MS, 0);
    return max_u64(largest_token(lock) + 1, max_u64(clock_ms, lock->config->token_floor));
}

static struct cas_action write_record(struct cas_lock *lock, struct cas_record record,
                                      struct instant now) {
    if (record.token > TOKEN_MAX) {
        return reply_unsure(lock, REASON_STORE_REFUSED,
                            "the next token would be above 10^14; check --token-floor, the clock "
                            "and the record");
    }
    if (lock->writes++ == WRITES_MAX) {
        return reply_unsure(lock, REASON_STORE_REFUSED,
                            "the record changed before each write; does another program edit it?");
    }
    record.ttl_ns = lock->config->ttl_ns;
    if (record.state == CAS_WAITING) {
        /* A takeover from this grant leads at once, so it has to wait as long as we do. */
        record.ttl_ns =
            max_i64(record.ttl_ns, max_i64(lock->request.wait_ns, lock->longest_ttl_ns));
    }
    /* No two writes are alike, even if the record has gone back to an earlier one. */
    lock->beat = max_u64(lock->beat, record.beat) + 1;
    record.beat = lock->beat;
    record.digest = 0;
    record.version[0] = '\0';
    lock->sent = now;
    lock->writing = record;
    lock->overtaken = false;
    return (struct cas_action){.type = CAS_WRITE, .record = record};
}

static struct cas_action take_over(struct cas_lock *lock, struct instant now) {
    lock->doubt = takeover_doubt(lock);
    lock->prior_token = lock->record.has_nonce ? lock->record.token : 0;
    memcpy(lock->prior_holder, lock->record.holder, sizeof lock->prior_holder);
    if (lock->doubt == DOUBT_NONE) {
        lock->prior = lock->record.state == CAS_RELEASED ? PRIOR_CLEAN : PRIOR_WATCHED;
    }
    struct cas_record record = {.state = lock->doubt == DOUBT_NONE ? CAS_HELD : CAS_WAITING,
                                .has_nonce = true,
                                .token = mint(lock, now),
                                .since_ms = max_i64(now.real_ns / NS_PER_MS, 0),
                                .grants = lock->record.grants + (lock->record.state != CAS_ABSENT)};
    memcpy(record.nonce, lock->request.nonce, NONCE_BYTES);
    for (size_t i = 0; i < IDENTITY_MAX && lock->config->identity[i] != '\0'; i++) {
        record.holder[i] = lock->config->identity[i];
    }
    return write_record(lock, record, now);
}

/* Whether others may have led since we first asked for this grant. If we only find it now, it may
 * come from a backup, with a token below theirs. */
static bool grant_is_old(const struct cas_lock *lock, struct instant now) {
    return max_i64(now.boot_ns - lock->nonce_since.boot_ns,
                   now.real_ns - lock->nonce_since.real_ns) >= lock->config->ttl_ns;
}

/* Writes our own grant again. */
static struct cas_action rewrite(struct cas_lock *lock, struct instant now) {
    struct cas_record record = lock->record;
    if (lock->request.op == OP_RELEASE) {
        record.state = CAS_RELEASED;
    } else if (lock->request.op == OP_RENEW && lock->request.raise_token) {
        record.state = CAS_HELD;
        record.token = mint(lock, now);
    } else if (lock->request.op == OP_ACQUIRE && grant_is_old(lock, now)) {
        record.token = mint(lock, now);
    }
    return write_record(lock, record, now);
}

/* --- Requests --------------------------------------------------------------------------------- */

static bool needs_write(const struct cas_lock *lock, int64_t now_ns) {
    const struct store_request *request = &lock->request;
    if (request->op == OP_ACQUIRE) {
        return request->take && (is_ours(lock) || may_take(lock, now_ns));
    }
    if (request->op == OP_RENEW) {
        return is_ours(lock);
    }
    /* If an older write of ours is back, an earlier release may have let another one lead. */
    return is_ours(lock) && request->clean && request->token == lock->record.token &&
           lock->record.beat >= lock->confirmed_beat;
}

static struct cas_action start_write(struct cas_lock *lock, struct instant now) {
    return is_ours(lock) ? rewrite(lock, now) : take_over(lock, now);
}

/* Whether a follower's regular poll needs no read, because the watch has just shown a renewal.
 * On a slow server renewals are late, and the polls of all followers would delay them further. */
static bool watch_is_enough(const struct cas_lock *lock, int64_t idle_ns, int64_t now_ns) {
    int64_t ttl_ns = lock->config->ttl_ns;
    bool renewed = lock->watched_ns != 0 && now_ns - lock->watched_ns <= ttl_ns / 3;
    bool excused = now_ns < lock->slow_until_ns && now_ns < expiry_ns(lock) &&
                   lock->last_event_ns != 0 && now_ns - lock->last_event_ns < ttl_ns;
    return lock->request.op == OP_ACQUIRE && cas_is_held(&lock->record) && idle_ns >= ttl_ns / 4 &&
           (renewed || excused) && now_ns - lock->answered_ns < IDLE_MAX_NS;
}

/* A write that is applied after its timeout makes the next one fail too, and keeps the others
 * waiting. So it is better left to the next request, which has the whole timeout. */
static bool is_too_late_to_write(const struct cas_lock *lock, int64_t now_ns) {
    return now_ns - lock->requested_ns > lock->request.timeout_ns / (lock->unanswered ? 10 : 2);
}

struct cas_action cas_submit(struct cas_lock *lock, const struct store_request *request,
                             struct instant now) {
    assert(request->op == OP_ACQUIRE || request->op == OP_RENEW || request->op == OP_RELEASE);
    int64_t idle_ns = now.boot_ns - lock->requested_ns;
    if (memcmp(lock->request.nonce, request->nonce, NONCE_BYTES) != 0) {
        lock->nonce_since = now;
        lock->unconfirmed = 0;
    }
    lock->request = *request;
    lock->requested_ns = now.boot_ns;
    lock->sent = now;
    lock->writes = 0;
    /* Takeovers must not pile up at a server that hangs: a late one blocks the lock for a ttl. */
    if (lock->first_seen_ns == 0 || (lock->unanswered && request->op == OP_ACQUIRE)) {
        return (struct cas_action){.type = CAS_READ};
    }
    if (needs_write(lock, now.boot_ns)) {
        return start_write(lock, now); /* the server checks that the record is still the same */
    }
    if (watch_is_enough(lock, idle_ns, now.boot_ns)) {
        lock->watched_ns = 0;
        return reply_no(lock, now.boot_ns);
    }
    return (struct cas_action){.type = CAS_READ};
}

/* Whether our waiting record has changed during a pause of the virtual machine. It may be a late
 * copy (see observe()), which doesn't prove that nobody led meanwhile. */
static bool wait_is_broken(const struct cas_lock *lock, struct instant now) {
    return lock->request.op == OP_RENEW && lock->record.state == CAS_WAITING && is_ours(lock) &&
           now.real_ns - lock->confirmed_real_ns >= lock->config->ttl_ns;
}

/* No two writes are alike, so this proves that a copy of ours was applied after `sent`. On
 * Kubernetes, an admission webhook may have changed any part of it. */
static bool shows_our_write(const struct cas_lock *lock, const struct cas_record *record) {
    const struct cas_record *ours = &lock->writing;
    return lock->writes > 0 && has_nonce(record, ours->nonce) && record->state == ours->state &&
           record->token == ours->token && record->beat == ours->beat &&
           record->ttl_ns >= ours->ttl_ns;
}

struct cas_action cas_answered(struct cas_lock *lock, const struct cas_record *record, bool written,
                               struct instant now) {
    bool too_late = is_too_late_to_write(lock, now.boot_ns);
    bool retried_acquire = lock->unanswered && lock->request.op == OP_ACQUIRE;
    lock->unanswered = false;
    lock->answered_ns = now.boot_ns;
    lock->watched_ns = 0;
    (void)observe(lock, record, now.boot_ns);
    if (now.boot_ns - lock->sent.boot_ns > lock->config->ttl_ns / 12) {
        lock->slow_until_ns = now.boot_ns + 2 * lock->config->ttl_ns;
    }
    written = written || shows_our_write(lock, record);
    if (written) {
        lock->confirmed_real_ns = lock->sent.real_ns;
        lock->confirmed_beat = record->beat;
        return reply_yes(lock);
    }
    if (wait_is_broken(lock, now)) {
        memcpy(lock->abandoned, lock->request.nonce, NONCE_BYTES);
    }
    /* If no write of ours is ever answered in time, give the others a turn. */
    if (retried_acquire && is_ours(lock) && ++lock->unconfirmed == UNCONFIRMED_MAX) {
        memcpy(lock->abandoned, record->nonce, NONCE_BYTES);
        return reply_no(lock, now.boot_ns);
    }
    if (needs_write(lock, now.boot_ns)) {
        return too_late
                   ? reply_unsure(lock, REASON_STORE_UNREACHABLE,
                                  "the server is slow, so the write waits for the next attempt")
                   : start_write(lock, now);
    }
    if (lock->request.op != OP_RELEASE || !has_nonce(record, lock->request.nonce)) {
        return reply_no(lock, now.boot_ns);
    }
    /* Without the clean mark, the record is left to expire. A write would only restart the wait. */
    bool was_ours = is_ours(lock);
    memcpy(lock->abandoned, record->nonce, NONCE_BYTES);
    return was_ours ? reply_with(lock, OUTCOME_YES) : reply_no(lock, now.boot_ns);
}

struct cas_action cas_failed(struct cas_lock *lock, enum election_reason reason) {
    lock->unanswered = true;
    return reply_unsure(lock, reason, NULL);
}

/* All followers race for a free lock, and the losers can wait while the winner holds it. */
bool cas_is_pressing(const struct cas_lock *lock) {
    return !cas_write_is_obsolete(lock) || !cas_is_held(&lock->record);
}

/* After a restore, it could succeed while the newer grant leads. */
bool cas_write_is_obsolete(const struct cas_lock *lock) {
    return lock->writes > 0 && lock->overtaken;
}

bool cas_watched(struct cas_lock *lock, const struct cas_record *record, struct instant now) {
    const struct cas_record *known = &lock->record;
    bool older = record->token < known->token ||
                 (record->token == known->token && record->beat < known->beat);
    if (older && record->state != CAS_ABSENT) {
        return false; /* a reply was faster; the next read shows if the record really went back */
    }
    if (record->token > lock->seen_token && !has_nonce(record, lock->request.nonce)) {
        lock->overtaken = true;
    }
    if (!observe(lock, record, now.boot_ns)) {
        return false;
    }
    lock->watched_ns = now.boot_ns;
    lock->last_event_ns = now.boot_ns;
    return !cas_is_held(record) && record->state != CAS_FOREIGN;
}
