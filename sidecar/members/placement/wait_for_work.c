/*
 * A replica that would lead and do nothing leaves a free lock to a member whose application runs.
 * Times are for the default ttl of 10 s, and scale with it, apart from the 2 minutes.
 *
 * Suppose that a rollout is stuck, so that the application on the standby B has never asked. If the
 * leader A is away for a moment, a takeover would only keep A from coming back. So B waits for any
 * member that is asked, is ready apart from failing work, competes in this election and ranks no
 * lower. Unlike in race.c, that includes the last holder, and a member that is away for a while. B
 * must have seen the member beat, so a new deployment doesn't wait for the records of the old one.
 *
 *     B                                           leaves the free lock for
 *     has an --ask-timeout of at most 2 minutes,  20 s, or up to 30 s if A beats in that time. On
 *     or 12 ttl if that is longer                 PostgreSQL, this follows the time for a comeback
 *     doesn't, and its own requests have failed   one grace
 *     or been slow in the last 20 s
 *     doesn't, otherwise                          a fifth of a grace
 *
 * The first ask of B's application ends the wait, and so does a transfer to B. During the long
 * wait, B reads the records twice a second, so it notices if A has shut down, resigned or been
 * paused. The long wait also ends:
 *
 *  - when A has been silent for four intervals. Until then B keeps A's record, although A is gone.
 *  - if A's record shows that the store refuses it, or if A has beaten but not taken the lock
 *    within 9 s.
 *  - if the store refuses B's own requests for the records.
 *  - if the lock becomes free again 20 s or more after the wait began, and no grant has lasted 30 s
 *    in between. So a member that keeps losing its grants is replaced.
 *
 * A replica whose application has yet to answer a revoke waits as in the first row, whatever its
 * --ask-timeout and rank. The answer ends that wait. It doesn't sit out altogether, because wrong
 * records could then leave the election without a leader. Two such replicas wait for each other
 * only until their records show that their work is stuck, and the election limits the wait in any
 * case.
 */
#include "members/placement/wait_for_work.h"

#include "members/placement/rank.h"
#include "members/readiness/stuck.h"

/* A free lock is left to a silent member for this many ttls. */
constexpr int AWAY_TTLS = 2;
/* A grant that never leads is over in fewer ttls than this. */
constexpr int LASTING_TTLS = 3;
/* For this many ttls after our own failure, others may still be reconnecting. */
constexpr int OUTAGE_TTLS = 2;

/* An application asks often if its --ask-timeout is within one of these. */
constexpr int64_t OFTEN_NS = 120 * NS_PER_S;
constexpr int OFTEN_TTLS = 12;

static bool has_never_asked(const struct group *group) {
    return group->activity.last_ns == 0 && !group->config.guest &&
           group->config.election->require_app != APP_RULE_NEVER;
}

/* When we first saw the lock free; NEVER_NS: it is held. */
static int64_t vacant_since_ns(const struct candidacy *candidacy) {
    return candidacy->lock_taken ? NEVER_NS : candidacy->election->delay.vacant_since_ns;
}

/* --- For whom we wait ------------------------------------------------------------------------- */

/* A record that we have never seen change may be left over from the last deployment. We don't
 * require a recent read, because what we know must outlast an outage of the store. */
static bool app_was_running(const struct member *member) {
    return member->record.asked && !member->hidden && member->alive_ns != 0 && !member->long_gone &&
           (member->record.cause == CAUSE_NONE || member->record.cause == CAUSE_WORK_FAILING);
}

static bool is_back(const struct candidacy *candidacy, const struct member *member) {
    return member->alive_ns >= vacant_since_ns(candidacy);
}

/* Whether the store takes the member's beats, but refuses its requests for the lock. A record from
 * before the vacancy reports this. If the member has beaten since, it should have taken the lock
 * by now. We allow it less than a ttl for that, or its next beat would start this time again. */
static bool is_refused(const struct candidacy *candidacy, const struct cell *cell) {
    const struct group *group = candidacy->group;
    const struct member *member = &cell->member;
    if (cell->changed_ns < vacant_since_ns(candidacy)) {
        return flapping_reported(candidacy, &member->record).ms == 0;
    }
    return is_back(candidacy, member) &&
           group_due_or_wake(group, member->alive_ns + group_ttl_ns(group) * 9 / 10);
}

/* Unfinished work lowers our rank only once it is overdue, so until then we don't go by ranks. */
static bool goes_before_us(const struct candidacy *candidacy, const struct member *member) {
    if (stuck_owes_done(candidacy)) {
        return rank_competes(candidacy, &member->record, nullptr);
    }
    return rank_is_rival(candidacy, member);
}

/* --- For how long ----------------------------------------------------------------------------- */

/* Enough to lose a race. Our application may be one that asks only when it leads, so a plain
 * handover must stay quick. After an outage, the replicas don't all reconnect at once. */
static int64_t head_start_ns(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    bool failed =
        candidacy->store_failed_ns != 0 &&
        group->now.boot_ns - candidacy->store_failed_ns < OUTAGE_TTLS * group_ttl_ns(group);
    return failed || sync_store_is_busy(group) ? group_grace_ns(group) : group_grace_ns(group) / 5;
}

/* A member may take the lock again and again, and lose it each time before it leads. So vacancies
 * share one wait, until a grant has lasted. */
static bool has_used_up_wait(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    int64_t began_ns = min_i64(vacant_since_ns(candidacy), group->now.boot_ns);
    return candidacy->wait_for_work.deferred_ns != 0 &&
           began_ns - candidacy->wait_for_work.deferred_ns >= AWAY_TTLS * group_ttl_ns(group);
}

/* With a long timeout, our application may simply not have had a reason to ask yet. A no would cost
 * it a whole round of its work, which is more than the wait can save. */
static bool app_asks_often(const struct group *group) {
    int64_t timeout_ns = group->config.ask_timeout_ns;
    return timeout_ns > 0 && timeout_ns <= max_i64(OFTEN_NS, OFTEN_TTLS * group_ttl_ns(group));
}

/* A member that is back just in time still needs its turn. */
static int64_t wait_for_ns(const struct candidacy *candidacy, const struct cell *cell) {
    const struct group *group = candidacy->group;
    bool cannot_work = app_asks_often(group) || stuck_owes_done(candidacy);
    if (!cannot_work || has_used_up_wait(candidacy) || is_refused(candidacy, cell)) {
        return head_start_ns(candidacy);
    }
    return (is_back(candidacy, &cell->member) ? DEFER_TTLS_MAX : AWAY_TTLS) * group_ttl_ns(group);
}

static int64_t longest_wait_ns(const struct candidacy *candidacy) {
    int64_t longest_ns = 0;
    for (size_t i = CELL_MEMBERS; i < CELL_PAUSES; i++) {
        const struct cell *cell = roster_valid(&candidacy->group->roster, i);
        if (cell != nullptr && app_was_running(&cell->member) &&
            goes_before_us(candidacy, &cell->member)) {
            longest_ns = max_i64(longest_ns, wait_for_ns(candidacy, cell));
        }
    }
    return longest_ns;
}

/* The member may have left on purpose, which our copy of its record doesn't show yet. We read even
 * if the store is busy, because there is no leader whose renewals we could delay. */
static void keep_reading(const struct group *group) {
    int64_t at_ns = group->sync.began_ns + group_ttl_ns(group) / 20;
    if (group_due_or_wake(group, at_ns) && !group->agenda->read_now) {
        sync_read_now(group);
        group_wake_at(group, group->now.boot_ns);
    }
}

int64_t wait_for_work_advise(struct wait_for_work *wait, const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    int64_t ttl_ns = group_ttl_ns(group);
    const struct cell *transfer = candidacy_transfer(candidacy);
    bool chosen = transfer != nullptr && record_hash(transfer->transfer.target) == group->hash;
    bool lasted =
        candidacy->lock_taken && group->now.boot_ns - candidacy->seen_ns >= LASTING_TTLS * ttl_ns;
    if (chosen || lasted) {
        wait->deferred_ns = 0;
    }
    int64_t waited_ns = candidacy->leads_since_ns - wait->deferred_ns;
    wait->waited_in_vain = wait->deferred_ns != 0 && waited_ns >= AWAY_TTLS * ttl_ns;
    bool competes = candidacy->election != nullptr && candidacy->state.out == SIT_OUT_NONE;
    /* An outage often ends with a refusal. That ends the wait only if we might be able to work. */
    bool idle = (has_never_asked(group) && !group->sync.refused) || stuck_owes_done(candidacy);
    if (!idle || !competes || candidacy->we_hold || chosen) {
        return 0;
    }
    int64_t defer_ns = longest_wait_ns(candidacy);
    if (defer_ns > group_grace_ns(group) && vacant_since_ns(candidacy) != NEVER_NS) {
        if (wait->deferred_ns == 0) {
            wait->deferred_ns = vacant_since_ns(candidacy);
        }
        keep_reading(group);
    }
    return defer_ns;
}
