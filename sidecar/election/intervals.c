/*
 * When the next request is sent. A mistake here costs time or load, but never gives two leaders.
 * Times are for a ttl of 10 s and a margin of 2 s. A * marks those that don't scale.
 *
 * A leader renews every 3.3 s. A follower can't just poll at any such interval. On Redis, it may
 * lead when the key expires only if it saw the last stamp 9.5 s before (rule 6 in grant.c), which
 * is within 0.5 s of the last renewal. So it polls 0.1 to 0.3 s after each renewal is due. Suppose
 * that A leads, and B follows:
 *
 *      0     A renews, and then dies.
 *      0.25  B polls, and sees the new stamp. The key's expiry tells it when A is due again.
 *      3.6   B polls, and the stamp is the same. A may just be late, so B looks again after 0.5 s,
 *            and then at growing intervals: at about 4.1, 5.6 and 9.
 *     10     The key expires. B takes it within about 10 ms*, and leads at once.
 *
 * After a NO, the first row that applies gives the sleep: poll_sleep_ns(). A request is "slow" if
 * it takes over 0.5 s.
 *
 *     1. The reply has a stamp, as on Redis and Redlock, and an expiry    as above
 *        within our ttl. The last two polls were not both slow.
 *     2. Both were slow, but this one took at most 3.3 s. Another         5 to 5.8 s
 *        replica holds the lock, and its release would wake us.
 *     3. Both took over 1.7 s. In a crowd, this one is enough.            2.5 to 3.3 s
 *     4. PostgreSQL polls every 0.25 s*, or more rarely in a "crowd" of   that long, less up to
 *        many candidates. Lock files poll every 1 s*, and so does any     an eighth
 *        slower store whose lock has a foreign value.
 *     5. Otherwise.                                                       to our slot, up to 3.3 s
 *
 * Rows 2 and 3 don't apply on a Redis with unguarded replicas. A poll may be a vote there, and a
 * sidecar seems to have vanished after 4.5 s without one: see store/redis/README.md.
 *
 * If the lock expires before that poll, or within sleep_max_ns() (3.3 s on Redis), we sleep until
 * its expiry instead. On Redis and Redlock, a follower whose proof is not complete by then holds
 * back until it is, but for at most 1 s. So those who can lead at once go first.
 *
 * A failed request is retried after 20 ms*, doubling up to 0.5 s*, or to ttl/10 if that is less. If
 * the store is overloaded, a follower waits 3.3 s, doubling up to 10 s. Jitter takes up to half off
 * each of these, so that the candidates don't all ask at once.
 *
 * The step brings a follower's next request forward in these cases; see plan_follower_request():
 *
 *  - The store reports a release; Redis publishes it. With the clean mark, we ask at once. Without
 *    it, we hold back on Redis as at an expiry, which lets the last leader take the lock back.
 *  - The lock is free, but it is not our turn (acquire_delay.c). We look every half grace, which is
 * 0.5 s on Redis, and ask at our turn.
 *  - We may compete again, or the members want a fresh look at the lock.
 *  - On PostgreSQL, a look would now show that the holder has been silent for 10 s.
 */
#include "election/intervals.h"

#include <assert.h>
#include <string.h>

#include "base/minmax.h"
#include "election/acquire_delay.h"
#include "election/late_renewal.h"

constexpr int64_t RETRY_MIN_NS = 20 * NS_PER_MS;
constexpr int64_t RETRY_MAX_NS = 500 * NS_PER_MS;
/* Redis deletes a key after the millisecond in which it expires. */
constexpr int64_t EXPIRY_SLACK_NS = 1 * NS_PER_MS;
constexpr int EXPIRY_JITTER_MS = 8;
constexpr int64_t LOST_JITTER_NS = 10 * NS_PER_MS;

/* A random time below range_ns, or 0 if the range is empty. It depends only on the event. */
static int64_t jitter_ns(const struct election_event *event, int64_t range_ns) {
    if (range_ns <= 0) {
        return 0;
    }
    uint64_t number = 0;
    memcpy(&number, event->random + NONCE_BYTES, sizeof number);
    return (int64_t)(number % (uint64_t)range_ns);
}

/* When to send the next request, at most ttl/3 after `from_ns`. Each election has its own slot in
 * that interval. This spreads the load of many elections in a process, and of many candidates. */
static int64_t slot_at_ns(const struct election *election, const struct election_event *event,
                          int64_t from_ns) {
    int64_t pace_ns = election->config->ttl_ns / 3;
    int64_t phase_ns = pace_ns / ELECTION_SLOTS * election->pace_slot;
    int64_t latest_ns = from_ns + pace_ns;
    int64_t at_ns = latest_ns - (latest_ns + pace_ns - phase_ns) % pace_ns;
    return at_ns > event->now.boot_ns ? at_ns : latest_ns;
}

/* How long the request that has just ended took. */
static int64_t took_ns(const struct election *election, const struct election_event *event) {
    return event->now.boot_ns - election->op_started_ns;
}

/* Whether the request that has just ended may have waited for those of others. */
static bool request_was_slow(const struct election *election, const struct election_event *event) {
    return took_ns(election, event) > election->config->ttl_ns / 20;
}

/* --- The leader ------------------------------------------------------------------------------- */

int64_t intervals_renewal_ns(const struct election *election, const struct election_event *event) {
    int64_t ttl_ns = election->config->ttl_ns;
    /* In a quorum, some servers may only have confirmed an earlier renewal. */
    int64_t from_ns = election->op_started_ns;
    if (event->reply.sent.boot_ns < from_ns) {
        from_ns = event->reply.sent.boot_ns;
    }
    /* Applications stop before the lease ends, so a slow store needs an earlier start. */
    if (took_ns(election, event) > ttl_ns / 12) {
        return from_ns + ttl_ns / 4;
    }
    return slot_at_ns(election, event, from_ns);
}

int64_t intervals_after_grant_ns(const struct election_event *event) {
    return event->now.boot_ns + jitter_ns(event, LOST_JITTER_NS);
}

int64_t intervals_resigned_pause_ns(const struct election *election,
                                    const struct election_event *event) {
    int64_t ttl_ns = election->config->ttl_ns;
    bool busy = event->reply.outcome == OUTCOME_YES && request_was_slow(election, event);
    return busy ? ttl_ns * 2 / 3 : 0;
}

/* --- Timeouts and retries --------------------------------------------------------------------- */

void intervals_limit_request(const struct election *election, int64_t now_ns,
                             struct store_request *request) {
    const struct election_config *config = election->config;
    int64_t useful_ns = config->ttl_ns - config->margin_ns;
    if (request->op == OP_RENEW) {
        /* With step_down the user wants the first sign of trouble to end the grant. */
        int64_t end_ns =
            election->grant.lease.boot_deadline_ns + late_renewal_overtime_ns(election);
        useful_ns = config->step_down ? 0 : end_ns - now_ns;
    }
    request->patience_ns = election_attempt_ns(config);
    request->timeout_ns = useful_ns > request->patience_ns ? useful_ns : request->patience_ns;
}

int64_t intervals_retry_ns(const struct election *election, const struct election_event *event) {
    assert(election->failures > 0);
    int64_t ttl_ns = election->config->ttl_ns;
    int64_t delay_ns = RETRY_MIN_NS;
    int64_t max_ns = ttl_ns / 10 < RETRY_MAX_NS ? ttl_ns / 10 : RETRY_MAX_NS;
    bool follows = election->grant.phase == GRANT_NONE || election->grant.phase == GRANT_REQUESTED;
    if (follows && event->reply.overloaded) { /* leave the store to the leader */
        delay_ns = ttl_ns / 3;
        max_ns = ttl_ns;
    }
    for (unsigned i = 1; i < election->failures && delay_ns < max_ns; i++) {
        delay_ns *= 2;
    }
    if (delay_ns > max_ns) {
        delay_ns = max_ns;
    }
    return event->now.boot_ns + delay_ns / 2 + jitter_ns(event, delay_ns / 2);
}

/* --- When the lock becomes free --------------------------------------------------------------- */

/* When the stamp will prove that the holder's lease is over. 0: there is no stamp. */
static int64_t proof_at_ns(const struct election *election) {
    const struct grant *grant = &election->grant;
    return max_i64(election->delay.proof_ns, proof_due_ns(&grant->proof, grant_wait_ns(grant)));
}

/* How long we leave a lock that is free from `free_ns` to those who may lead sooner: followers that
 * saw the stamp earlier, and a last leader that wants it back. */
static int64_t hold_back_ns(const struct election *election, int64_t free_ns) {
    int64_t max_ns = election->config->margin_ns / 2;
    int64_t at_ns = proof_at_ns(election);
    if (!election->config->takes_once || election->config->efficiency) {
        return 0;
    }
    return at_ns == 0 ? max_ns : min_i64(max_i64(at_ns - free_ns, 0), max_ns);
}

int64_t intervals_soon_ns(const struct election_event *event) {
    return event->now.boot_ns + jitter_ns(event, NS_PER_MS);
}

int64_t intervals_after_release_ns(const struct election *election,
                                   const struct election_event *event, bool clean) {
    int64_t now_ns = event->now.boot_ns;
    if (clean) {
        return now_ns; /* everybody can lead at once: any delay is time without a leader */
    }
    /* On Redlock, every grant now waits the whole W. */
    return intervals_soon_ns(event) +
           (acquire_delay_looks_first(election) ? hold_back_ns(election, now_ns) : 0);
}

/* Each millisecond of this jitter is twice as likely as the one before. So a few followers ask
 * ahead of the rest, whether there are 5 or 500, and the winner's reply does not queue behind a
 * crowd. */
static int64_t expiry_jitter_ns(const struct election_event *event) {
    int64_t rest_ns = jitter_ns(event, ((1 << EXPIRY_JITTER_MS) - 1) * NS_PER_MS);
    int64_t whole_ns = 0;
    for (; rest_ns >= NS_PER_MS; whole_ns += NS_PER_MS) {
        rest_ns = (rest_ns - NS_PER_MS) / 2;
    }
    return whole_ns + rest_ns;
}

/* --- A follower's polls ----------------------------------------------------------------------- */

static bool in_crowd(const struct store_reply *reply) {
    return reply->poll_ns > 0;
}

static bool has_expiry(const struct store_reply *reply) {
    return reply->held && reply->expires_in_ns >= 0;
}

/* A single slow poll may only have met a pause. */
static bool two_polls_were_slow(const struct election *election,
                                const struct election_event *event) {
    return request_was_slow(election, event) &&
           election->previous_poll_took_ns > election->config->ttl_ns / 20;
}

/* How long until the holder should renew, if it has our ttl. Negative: it is late. */
static int64_t renewal_due_in_ns(const struct election *election, const struct store_reply *reply) {
    return reply->expires_in_ns - election->config->ttl_ns * 2 / 3;
}

/* Row 1. If the holder has a longer ttl than ours, we can't tell when it renews. */
static bool follows_stamps(const struct election *election, const struct election_event *event) {
    const struct store_reply *reply = &event->reply;
    if (!has_expiry(reply) || proof_at_ns(election) == 0 || two_polls_were_slow(election, event)) {
        return false;
    }
    int64_t third_ns = election->config->ttl_ns / 3;
    bool longer_ttl = renewal_due_in_ns(election, reply) > third_ns + third_ns / ELECTION_SLOTS;
    return reply->restamps || !longer_ttl;
}

/* We poll in the third to sixth slot after the next renewal is due. If that renewal is late, we
 * sleep twice as long as it is overdue, but between ttl/20 and ttl/3. */
static int64_t stamp_sleep_ns(const struct election *election, const struct election_event *event) {
    int64_t ttl_ns = election->config->ttl_ns;
    int64_t step_ns = ttl_ns / 3 / ELECTION_SLOTS;
    int64_t due_in_ns = renewal_due_in_ns(election, &event->reply);
    if (event->reply.restamps) {
        return ttl_ns / 20; /* a new holder on Redlock may write another stamp soon */
    }
    if (due_in_ns < -step_ns) {
        return min_i64(max_i64(-2 * due_in_ns, ttl_ns / 20), ttl_ns / 3);
    }
    int64_t slot = (election->op_started_ns + due_in_ns) / step_ns + 3 + election->pace_slot % 4;
    return max_i64(slot * step_ns - event->now.boot_ns, step_ns);
}

/* Row 2. Our own polls may be what makes the store slow. Where a release wakes the followers, a
 * poll only has to bring a reply within each ttl. But a long gap delays our takeover, because we
 * see the last stamp late. */
static bool polls_can_be_rare(const struct election *election, const struct election_event *event) {
    bool wakes = election->config->poll_ns == 0 && event->reply.reason == REASON_HELD_BY_OTHER;
    return wakes && two_polls_were_slow(election, event) &&
           took_ns(election, event) <= election->config->ttl_ns / 3;
}

/* Row 3. A long sleep can delay our takeover, because we see the holder's last message late. So one
 * slow poll is not enough, except in a crowd, where others keep watching. */
static bool backs_off(const struct election *election, const struct election_event *event) {
    int64_t slow_ns = election->config->ttl_ns / 6;
    return took_ns(election, event) > slow_ns &&
           (in_crowd(&event->reply) || election->previous_poll_took_ns > slow_ns);
}

/* The sleep of row 4, or ttl/3 if nothing asks for a shorter one. */
static int64_t sleep_max_ns(const struct election *election, const struct election_event *event) {
    int64_t max_ns = election->config->ttl_ns / 3;
    int64_t every_ns = election->config->poll_ns;
    /* The silent note needs a poll within a margin of the holder's last message. */
    if (grant_takes_notes(&election->grant) && every_ns > election->config->margin_ns / 2) {
        every_ns = election->config->margin_ns / 2;
    }
    if (in_crowd(&event->reply)) {
        every_ns = event->reply.poll_ns;
    }
    if (every_ns > 0 && every_ns < max_ns) {
        max_ns = every_ns;
    }
    bool foreign = event->reply.reason == REASON_FOREIGN_VALUE;
    return foreign && max_ns > NS_PER_S ? NS_PER_S : max_ns;
}

/* The table at the top of this file. */
static int64_t poll_sleep_ns(const struct election *election, const struct election_event *event) {
    int64_t ttl_ns = election->config->ttl_ns;
    int64_t max_ns = sleep_max_ns(election, event);
    if (follows_stamps(election, event)) {
        return stamp_sleep_ns(election, event);
    }
    bool votes = election->config->poll_ns == 0 && event->reply.safety == FAILOVER_ASYNCHRONOUS;
    if (!votes && polls_can_be_rare(election, event)) {
        return ttl_ns * 7 / 12 - jitter_ns(event, ttl_ns / 12);
    }
    if (!votes && backs_off(election, event)) {
        return ttl_ns / 3 - jitter_ns(event, ttl_ns / 12);
    }
    if (max_ns < ttl_ns / 3 || in_crowd(&event->reply)) {
        return max_ns - jitter_ns(event, max_ns / 8);
    }
    return slot_at_ns(election, event, election->op_started_ns) - event->now.boot_ns;
}

int64_t intervals_poll_at_ns(const struct election *election, const struct election_event *event) {
    const struct store_reply *reply = &event->reply;
    int64_t sleep_ns = poll_sleep_ns(election, event);
    if (!has_expiry(reply) ||
        reply->expires_in_ns >= max_i64(sleep_ns, sleep_max_ns(election, event))) {
        return event->now.boot_ns + sleep_ns;
    }
    /* No poll comes before this, because it could overtake those for whom we hold back. */
    int64_t free_ns = event->now.boot_ns + reply->expires_in_ns;
    return free_ns + EXPIRY_SLACK_NS + expiry_jitter_ns(event) + hold_back_ns(election, free_ns);
}
