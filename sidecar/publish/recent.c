#include "publish/recent.h"

#include "base/minmax.h"
#include "publish/board.h"

#include <assert.h>
#include <string.h>

constexpr int RING = RECENT_MINUTES + 1;
constexpr double LAG_MAX_S = 0.1;
constexpr int LAGGING_SAMPLES = 3;

/* --- The process ------------------------------------------------------------------------------ */

static struct recent_totals read_totals(const struct board *board) {
    struct recent_totals totals = {.of[RECENT_LATE_RENEWALS] = board->recent.late_renewals};
    const struct counters *counters = board->counters;
    const uint64_t *renewals = counters->store_requests[OP_RENEW];
    totals.of[RECENT_STALLS] = counters->loop_stalls;
    totals.of[RECENT_CLOCK_STEPS] = counters->clock_steps_real + *board->store_clock_steps;
    totals.of[RECENT_LOCKS_LOST] = counters->locks.lost;
    totals.of[RECENT_FAILED_LOCK_CALLS] = counters->locks.failed;
    totals.of[RECENT_ANSWERED_LOCK_CALLS] = counters->locks.granted + counters->locks.busy;
    totals.of[RECENT_FAILED_RENEWALS] = renewals[RESULT_NO] + renewals[RESULT_UNSURE];
    totals.of[RECENT_RENEWALS] = totals.of[RECENT_FAILED_RENEWALS] + renewals[RESULT_YES];
    return totals;
}

void recent_sample(struct board *board, int64_t now_ns) {
    struct recent *recent = &board->recent;
    int64_t minute = now_ns / (60 * NS_PER_S);
    /* What is new since the last sample counts for this minute. */
    for (int64_t each = minute; each > recent->minute && each > minute - RING; each--) {
        recent->starts[each % RING] = recent->last;
    }
    recent->minute = minute;
    recent->last = read_totals(board);
    recent->lagging = board->counters->loop_lag_s > LAG_MAX_S ? recent->lagging + 1 : 0;
}

uint64_t recent_count(const struct board *board, enum recent_kind kind, int minutes) {
    assert(minutes >= 0 && minutes <= RECENT_MINUTES);
    const struct recent *recent = &board->recent;
    uint64_t before = recent->starts[(recent->minute + RING - minutes) % RING].of[kind];
    uint64_t total = read_totals(board).of[kind];
    return total > before ? total - before : 0;
}

int recent_count_minutes(const struct board *board, enum recent_kind kind, int minutes) {
    int found = 0;
    uint64_t later = 0;
    for (int back = 0; back <= minutes; back++) {
        uint64_t count = recent_count(board, kind, back);
        found += count > later;
        later = count;
    }
    return found;
}

bool recent_loop_lags(const struct recent *recent) {
    return recent->lagging >= LAGGING_SAMPLES;
}

/* --- Elections -------------------------------------------------------------------------------- */

/* Never 0. */
static uint32_t seconds_of(int64_t ns) {
    return (uint32_t)(ns / NS_PER_S) + 1;
}

static bool is_within(uint32_t at_s, uint32_t minutes, int64_t now_ns) {
    return at_s != 0 && seconds_of(now_ns) - at_s <= 60 * minutes;
}

static void push_time(uint32_t *times_s, size_t count, int64_t now_ns) {
    memmove(times_s + 1, times_s, (count - 1) * sizeof *times_s);
    times_s[0] = seconds_of(now_ns);
}

/* 0: none is known. */
static uint64_t leader_of(const struct view *view) {
    uint64_t hash = 0;
    for (const char *at = view->holder; view->state == STATE_FOLLOWER && *at != '\0'; at++) {
        hash = hash * 131 + (unsigned char)*at;
    }
    return view->state == STATE_LEADER ? view->token : hash;
}

static void observe_lease(struct recent *recent, const struct view *before,
                          const struct view *after, struct instant now) {
    if (after->state != STATE_LEADER ||
        after->lease.boot_deadline_ns <= before->lease.boot_deadline_ns) {
        return;
    }
    int64_t lease_ns = after->lease.boot_deadline_ns - now.boot_ns;
    int64_t left_ns = before->lease.boot_deadline_ns - now.boot_ns;
    recent->longest_lease_ns = max_i64(recent->longest_lease_ns, lease_ns);
    recent->late_renewals +=
        before->state == STATE_LEADER && left_ns < recent->longest_lease_ns * 2 / 5;
}

void recent_observe(struct recent *recent, struct recent_election *election,
                    const struct view *before, const struct view *after, struct instant now) {
    uint64_t leader = leader_of(after);
    if (leader != 0 && election->leader != 0 && leader != election->leader) {
        push_time(election->changes_s, RECENT_CHANGES, now.boot_ns);
    }
    election->leader = leader != 0 ? leader : election->leader;
    if (after->state != before->state &&
        (after->reason == REASON_APP_GONE || after->reason == REASON_APP_HUNG ||
         after->reason == REASON_APP_UNHEALTHY || after->reason == REASON_UNREADY)) {
        recent_app_failed(election, election_reason_name(after->reason), now);
    }
    if (before->state == STATE_LEADER && after->state != STATE_LEADER &&
        (after->state != STATE_RESIGNING || step_down_is_fault(after->reason))) {
        recent_unplanned_change(election, now);
    }
    observe_lease(recent, before, after, now);
}

void recent_app_failed(struct recent_election *election, const char *failure, struct instant now) {
    election->failure = failure;
    election->failure_s = seconds_of(now.boot_ns);
    recent_unplanned_change(election, now);
}

void recent_unplanned_change(struct recent_election *election, struct instant now) {
    election->unplanned_ms = now.real_ns / NS_PER_MS;
    if (election->fault_leader != election->leader) { /* one fault may be reported twice */
        election->fault_leader = election->leader;
        push_time(election->faults_s, RECENT_FAULTS, now.boot_ns);
    }
}

bool recent_is_flapping(const struct recent_election *election, int64_t now_ns) {
    return is_within(election->changes_s[RECENT_CHANGES - 1], BOARD_FLAPPING_MINUTES, now_ns);
}

bool recent_has_many_faults(const struct recent_election *election, int64_t now_ns) {
    return is_within(election->faults_s[RECENT_FAULTS - 1], BOARD_FLAPPING_MINUTES, now_ns);
}

const char *recent_app_failure(const struct recent_election *election, int64_t now_ns) {
    return is_within(election->failure_s, RECENT_MINUTES, now_ns) ? election->failure : nullptr;
}
