/*
 * Guesses from the application's past what its silence means. Times are for the default ttl of
 * 10 s, and scale with it.
 *
 * A "pause" is a gap between two asks that is longer than --ask-timeout, or than 30 s without that
 * option. With the option, three pauses give the warning `asks-rarely`, even with bursts of asks
 * between them.
 *
 * The finding `apps-stopped` needs an application that has "polled", which takes all of these:
 *
 *  - It has asked without a pause for 30 s, and for twice the length of a pause.
 *  - It has been asking for half of its sidecar's life, or for 5 minutes as a follower. So a single
 *    replica doesn't count soon after a long outage.
 *  - A follower's application has polled, or the only replica has polled for 5 minutes. That rules
 *    out most scheduled tasks, which poll only on the leader and while they run. A long task right
 *    after the sidecar's start can still pass, and should be a job.
 *
 * The finding begins when no application keeps asking, and any announced time has passed
 * (summary.c). Without --ask-timeout that takes 2 minutes, and a follower must be silent too,
 * since the leader may just be busy. A crash loop must not end the finding. So an application has
 * to poll again for as long as it was silent, but at most for a minute.
 *
 * An application that never starts after a rollout has never polled. The status then reports only
 * `holder-unready`.
 */
#include "members/readiness/poll_pattern.h"

#include "members/state.h"

/* An application waits for the first leader for fewer ttls than this. */
constexpr int POLLING_TTLS = 3;
constexpr int RECOVERY_TTLS = 6;
/* Few scheduled tasks poll for more ttls than this. */
constexpr int TASK_TTLS = 30;
/* This many pauses in a row show that the application asks too rarely. */
constexpr int RARE_PAUSES = 3;
/* A longer pause is no restart. This is twice the longest delay in a crash loop on Kubernetes. */
constexpr int64_t RESTART_MAX_NS = 600 * NS_PER_S;

/* A longer time between two asks is a pause. */
static int64_t gap_max_ns(const struct group *group) {
    int64_t timeout_ns = group->config.ask_timeout_ns;
    return timeout_ns > 0 ? timeout_ns : POLLING_TTLS * group_ttl_ns(group);
}

static bool asks_mostly(const struct group *group) {
    return 2 * group->poll_pattern.total_ns >= group->now.boot_ns - group->started_ns;
}

static void note_pause(struct poll_pattern *pattern, const struct group *group, int64_t pause_ns) {
    pattern->series_ns = pattern->following_ns = 0;
    pattern->last_pause_ns = pause_ns;
    pattern->longest_pause_ns = max_i64(pattern->longest_pause_ns, pause_ns);
    pattern->pauses += pattern->pauses < RARE_PAUSES;
    if (pause_ns > RESTART_MAX_NS && !asks_mostly(group)) {
        pattern->polls = false;
    }
    group_wake_at(group, group->now.boot_ns);
}

bool poll_pattern_keeps_asking(const struct member_record *record) {
    return record->asked && !record->asked_briefly && !record->stopped;
}

static bool another_keeps_asking(const struct group *group) {
    for (size_t i = 0; i < group->known; i++) {
        if (poll_pattern_keeps_asking(&group->roster.others[i]->record)) {
            return true;
        }
    }
    return false;
}

/* A scheduled task may poll while it runs, and then be silent until its next due time. But it runs
 * only on the leader, whereas a poller asks on all replicas. */
static bool series_shows_poller(const struct group *group) {
    const struct poll_pattern *pattern = &group->poll_pattern;
    int64_t min_ns = max_i64(POLLING_TTLS * group_ttl_ns(group), 2 * gap_max_ns(group));
    /* After a long outage, asks_mostly() stays false for up to as long again. */
    bool followed_long = pattern->following_ns >= TASK_TTLS * group_ttl_ns(group);
    if (!(followed_long || asks_mostly(group)) || pattern->series_ns < min_ns) {
        return false;
    }
    if (pattern->following_ns >= min_ns || another_keeps_asking(group)) {
        return true;
    }
    return group->roster.other_count == 0 && pattern->series_ns >= TASK_TTLS * group_ttl_ns(group);
}

static void extend_series(struct poll_pattern *pattern, const struct group *group, int64_t gap_ns) {
    /* One long piece of announced work doesn't make a poller. */
    int64_t counted_ns = min_i64(gap_ns, gap_max_ns(group));
    pattern->series_ns += counted_ns;
    if (group->held_count == 0) {
        pattern->following_ns += counted_ns;
    }
    pattern->total_ns += gap_ns;
    bool polls = series_shows_poller(group);
    pattern->polls |= polls;
    if (polls || pattern->series_ns >= TASK_TTLS * group_ttl_ns(group)) {
        pattern->pauses = 0;
        pattern->longest_pause_ns = 0;
    }
}

void poll_pattern_note_ask(struct poll_pattern *pattern, const struct group *group) {
    if (group->activity.last_ns == 0) {
        return;
    }
    int64_t gap_ns = group->now.boot_ns - group->activity.last_ns;
    if (gap_ns < gap_max_ns(group) || activity_bridges_gap(group)) {
        extend_series(pattern, group, gap_ns);
    } else {
        note_pause(pattern, group, gap_ns);
    }
}

int64_t poll_pattern_rare_pause_ns(const struct group *group) {
    const struct poll_pattern *pattern = &group->poll_pattern;
    if (group->config.ask_timeout_ns == 0 || pattern->polls || pattern->pauses < RARE_PAUSES) {
        return 0;
    }
    return pattern->longest_pause_ns;
}

bool poll_pattern_never_asks(const struct group *group) {
    int64_t timeout_ns = group->config.ask_timeout_ns;
    int64_t silent_ns = group->now.boot_ns - max_i64(group->activity.last_ns, group->started_ns);
    bool timed_out = timeout_ns > 0 && silent_ns >= timeout_ns && !group->self.asked;
    return timed_out && group->poll_pattern.pauses == 0 &&
           group->poll_pattern.total_ns < timeout_ns;
}

bool poll_pattern_has_stopped(const struct group *group) {
    bool asked_long = group->self.asked && !group->self.asked_briefly;
    const struct poll_pattern *pattern = &group->poll_pattern;
    /* The short lives of a crash loop must not restart the alert's timer. */
    int64_t recovery_ns = min_i64(pattern->last_pause_ns, RECOVERY_TTLS * group_ttl_ns(group));
    bool recovered = pattern->series_ns >= recovery_ns || group->activity.attached_count > 0 ||
                     work_is_in_progress(group);
    return pattern->polls && (!asked_long || (group->self.stopped && !recovered));
}
