/*
 * lock_backoff.h has the rules. The shares of a lease follow from the session's timing. The other
 * factors are rules of thumb, so try any change with `tests/sim/locks/locks --kv` and `--crowd`.
 */
#include "store/kv/lock_backoff.h"

#include "base/clock.h"
#include "base/minmax.h"
#include "net/backoff.h"

constexpr int VALID_PERCENT = 80; /* of the lease is left after a renewal: safety.good_for_ns */
/* Without a queue, a write may add this much to a round trip. */
constexpr int64_t WRITE_NS = 20 * NS_PER_MS;
/* A queue is remembered for this long, which is also the longest pause. */
constexpr int64_t CONGESTED_NS = 10 * NS_PER_S;
/* A new session assumes that a request has queued if it took longer than this. */
constexpr int64_t LONG_WAY_NS = 400 * NS_PER_MS;
constexpr int FEW_SESSIONS = 4; /* a table with no more than these is never crowded */
/* In a crowded table, this many tries give way. Later ones do so only behind a queue. */
constexpr int TRIES_GIVING_WAY = 3;
constexpr int PAUSE_DOUBLINGS_MAX = 10;
/* A new session pauses for at most this long outside a table of many sessions. */
constexpr int64_t OUTSIDE_NS = 2 * NS_PER_S;
/* That limit grows to this many times our delay in a queue, if that is longer. */
constexpr int OUTSIDE_FACTOR = 32;
/* A new session that returns from outside insists on its write once in this many times, so that
 * busy sessions can't starve it. */
constexpr int INSISTS_ONE_IN = 4;
constexpr int LATE_SESSIONS = 4; /* fewer may just have died, or have lost a race */

static int64_t session_count(const struct kv_run *run) {
    return (int64_t)json_object_size(run->view.items.of[ITEM_SESSION]);
}

static bool is_large(const struct kv_run *run) {
    return session_count(run) > KV_WRITERS_MAX;
}

static bool is_congested(const struct kv_run *run) {
    return clock_now().boot_ns < run->locks->congested_ns;
}

/* How long the step's slowest request has probably queued at the server. Round trips also vary
 * without a queue, so we allow three times the shortest one. Among many sessions a queue is the
 * likelier cause, and we allow only a quarter more than the shortest. A newcomer in a rush has met
 * a queue with each request, so its shortest one proves little. */
static int64_t queued_ns(const struct kv_run *run) {
    int64_t shortest_ns = run->locks->shortest_ns;
    int64_t usual_ns = WRITE_NS + (is_large(run) ? shortest_ns / 4 * 5 : shortest_ns * 3);
    if (run->step->confirmed == 0) {
        usual_ns = min_i64(usual_ns, LONG_WAY_NS);
    }
    return max_i64(0, run->slowest_ns - usual_ns);
}

void kv_backoff_time_request(struct kv_run *run) {
    struct kv_locks *locks = run->locks;
    int64_t now_ns = clock_now().boot_ns;
    run->round_trip_ns = now_ns - run->sent.boot_ns;
    run->slowest_ns = max_i64(run->slowest_ns, run->round_trip_ns);
    /* The way may get longer, so this creeps up. It can double in 45 requests. */
    locks->shortest_ns = min_i64(locks->shortest_ns + locks->shortest_ns / 64, run->round_trip_ns);
    if (kv_backoff_has_queued(run) && !run->step->listing) {
        locks->congested_ns = now_ns + CONGESTED_NS;
    }
}

bool kv_backoff_has_queued(const struct kv_run *run) {
    return queued_ns(run) > 0;
}

bool kv_backoff_is_crowded(const struct kv_run *run) {
    return run->locks->ops->layout.whole &&
           (is_large(run) || (is_congested(run) && session_count(run) > FEW_SESSIONS));
}

/*
 * A renewal leaves 80 % of the lease until the step's deadline. The next one is due when less than
 * `below_ns` of that is left:
 *
 *     the session                renews after                      because
 *     has holders                2 % of the lease                  on a fast store, most conflicts
 *                                                                  are over sooner
 *     has none                   the usual 33 %, less three trips  each write slows all others down
 *     is in a crowded table      50 %, less six trips              the same, even with holders
 *     is new                     80 %, less six trips              only a long way needs it
 *
 * The round trips are a reserve for the requests that it takes to renew. No session renews before
 * the 2 %. If the table is whole, a new one doesn't renew before it has met a conflict or a claim.
 */
bool kv_backoff_must_renew(const struct kv_run *run, int64_t now_ns) {
    int64_t percent_ns = run->step->lease_ms * NS_PER_MS / 100;
    int64_t trip_ns = run->locks->shortest_ns;
    int64_t below_ns = (VALID_PERCENT - 2) * percent_ns;
    if (run->step->confirmed == 0) {
        bool first_try = run->conflicts == 0 && run->yields == nullptr;
        below_ns = first_try && run->locks->ops->layout.whole ? 0 : min_i64(below_ns, 6 * trip_ns);
    } else if (kv_backoff_is_crowded(run)) {
        below_ns = min_i64(below_ns, (VALID_PERCENT - 50) * percent_ns + 6 * trip_ns);
    } else if (!run->step->holds) {
        below_ns = min_i64(below_ns, (VALID_PERCENT - 33) * percent_ns + 3 * trip_ns);
    }
    return run->call.deadline_ns - now_ns < below_ns;
}

/* A session renews after a third of its lease. It counts as late from two fifths, until it
 * gives up at four fifths. */
bool kv_backoff_others_are_late(const struct kv_run *run) {
    if (!run->locks->ops->layout.whole || !is_large(run) || !is_congested(run)) {
        return false;
    }
    struct lock_table table = {.epoch = 0};
    int64_t now_us = clock_now().real_ns / NS_PER_US;
    int late = 0;
    kv_view_load_sessions(&run->view, &table);
    LIST_EACH (session, &table.sessions, struct lock_session, link) {
        int64_t age_ms = (now_us - (int64_t)session->beat) / 1000;
        late += session->id != run->step->session && age_ms > session->lease_ms * 2 / 5 &&
                age_ms < session->lease_ms * 4 / 5;
    }
    lock_table_finish(&table);
    return late >= LATE_SESSIONS;
}

/* A step without a session, or one that deletes it, can't renew. So it stops giving way after half
 * its patience. */
bool kv_backoff_gives_way(const struct kv_run *run, int64_t now_ns) {
    const struct kv_locks *locks = run->locks;
    const struct lock_step *step = run->step;
    if ((step->session == 0 || step->leave) && now_ns - run->called_ns > step->patience_ns / 2) {
        return false;
    }
    if (kv_backoff_is_crowded(run)) {
        return run->conflicts < TRIES_GIVING_WAY || (kv_backoff_has_queued(run) && !locks->insists);
    }
    return locks->ops->layout.whole && step->confirmed == 0 && run->conflicts == 0;
}

/*
 * The limit of the pause starts at two round trips, which are longer on a busy server, and doubles
 * each time. It is at most an eighth of the time that is left, so that a renewal still fits.
 *
 * A `longer` pause starts at eight round trips, and may take a third. It is for a crowd, and for a
 * new session, which has nothing to lose and may be one of a crowd. A sidecar that exits has little
 * time, so it counts only a large table as a crowd. In a large crowd, the start also grows with the
 * number of sessions: by a factor of two at first, and by one more for each seven sessions.
 */
int64_t kv_backoff_delay_ns(struct kv_run *run, int64_t max_ns, int64_t now_ns) {
    struct kv_locks *locks = run->locks;
    bool longer = run->step->confirmed == 0 ||
                  (kv_backoff_is_crowded(run) && (!run->step->leave || is_large(run)));
    int64_t unit_ns = run->round_trip_ns + NS_PER_MS;
    if (kv_backoff_is_crowded(run) && is_large(run)) {
        unit_ns = unit_ns * session_count(run) / (KV_WRITERS_MAX / 2);
    }
    locks->pauses += locks->pauses < PAUSE_DOUBLINGS_MAX;
    max_ns = min_i64(max_ns, unit_ns << (locks->pauses + (longer ? 2 : 0)));
    max_ns = min_i64(max_ns, (run->call.deadline_ns - now_ns) / (longer ? 3 : 8));
    return backoff_spread(max_i64(max_ns, 0));
}

int64_t kv_backoff_end_step(struct kv_run *run) {
    struct kv_locks *locks = run->locks;
    bool crowded = run->step->result.verdict == LOCK_STEP_CROWDED;
    bool outside = crowded && run->step->confirmed == 0;
    int64_t max_ns = 0;
    locks->pauses = 0;
    locks->insists = outside && backoff_spread(INSISTS_ONE_IN - 1) == 0;
    if (crowded && !outside) {
        return CONGESTED_NS; /* the session cuts it short for its renewal */
    }
    if (outside && kv_backoff_others_are_late(run)) {
        max_ns = CONGESTED_NS;
    } else if (outside) {
        max_ns = max_i64(OUTSIDE_FACTOR * queued_ns(run),
                         session_count(run) >= KV_WRITERS_MAX ? OUTSIDE_NS : 0);
    } else if (locks->ops->layout.whole && session_count(run) > 1) {
        /* The pause averages our delay times the number of sessions, so that each gets a turn. It
         * costs little, so we measure the delay as queued_ns() does for a large table. */
        max_ns = 2 * session_count(run) * (run->slowest_ns - locks->shortest_ns / 4 * 5 - WRITE_NS);
    }
    return max_ns > 0 ? backoff_spread(min_i64(max_ns, CONGESTED_NS)) : 0;
}
