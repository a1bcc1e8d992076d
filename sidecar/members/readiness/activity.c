/*
 * An idle timeout for an application that only polls. Such an application has no connection that
 * would close when it dies. So we watch its "asks", the requests that ask who leads. The result is
 * in our record: `asked`, `asked_briefly` and `quiet`. cause.c decides whether we are then unready.
 *
 * The "window" is --ask-timeout, or else 12 ttl, which is 2 minutes by default. Asks that are less
 * than a window apart form a "series". Suppose that a follower has --ask-timeout 10s:
 *
 *      0 s  It starts. It is neither `asked` nor `quiet`, and it is unready.
 *      2 s  The first ask. That may come from a start script, so it stays unready. On a replica
 *           that holds a lock, one ask is enough.
 *      3 s  The series has lasted 1 s. It is `asked`, and ready. But it is only `asked_briefly`, so
 *           a leader rarely steps down for it; see suitable_from_ns() in step_down.c.
 *     12 s  The series has lasted a window, which ends `asked_briefly`.
 *     20 s  The last ask.
 *     30 s  It is `quiet`, no longer `asked`, and unready.
 *
 * Without the option, it is never `asked_briefly`, and silence alone doesn't make it unready. Being
 * `asked` then still breaks ties in race.c, and the finding `holder-not-asked` goes by `quiet`.
 *
 * An attachment, a watch or a long poll counts as asking all the time. Announced work puts off
 * `quiet` until its end. If the window passes while we are frozen, it starts again, but only once.
 *
 * A loop that sends `sleep` says when it asks next, and holds no yes until then. So it is `quiet`
 * 1.5 s after its sleep, even if that is longer than the window. With the option, it may also be
 * shorter. But any other ask may mean unannounced work, and still gets its whole window. So does a
 * request of the loop that comes out of turn, or late, as when it also sleeps by itself. If we
 * stall when the sleep should end, or after that, the window starts again too.
 *
 * One more thing can shorten the window. If we hold no lock and see that the leader's work fails,
 * the lease may come our way. An ask is then `owed`: the silence may last only 30 s longer than the
 * longest gap so far. Until that ask, not being `asked` makes us unready even without the option.
 */
#include "members/readiness/activity.h"

#include "election/poll_loop.h"
#include "members/state.h"

/* Without --ask-timeout, the window is this many ttls. With the default ttl that is two minutes,
 * which suits applications that ask once a minute. */
constexpr int WINDOW_TTLS = 12;
/* A shorter burst of asks may come from a start script. */
constexpr int64_t SERIES_NS = NS_PER_S;
/* An owed ask may come this much later than any before it. */
constexpr int64_t OWED_NS = 30 * NS_PER_S;
/* A step that is this late at the end of a loop's sleep shows that we have stalled. It is half of
 * what a loop waits beyond its sleep. */
constexpr int64_t SLEEP_STALL_NS = 500 * NS_PER_MS;

static int64_t window_ns(const struct group *group) {
    int64_t timeout_ns = group->config.ask_timeout_ns;
    return timeout_ns > 0 ? timeout_ns : WINDOW_TTLS * group_ttl_ns(group);
}

/* When the loop that sleeps must have asked again; 0: it doesn't sleep. */
static int64_t loop_due_ns(const struct activity *activity) {
    return activity->sleep_end_ns != 0 ? activity->sleep_end_ns + POLL_LOOP_LATE_NS : 0;
}

static int64_t window_began_ns(const struct group *group) {
    const struct activity *activity = &group->activity;
    int64_t last_ns = activity->sleep_end_ns != 0 ? activity->other_ns : activity->last_ns;
    return max_i64(max_i64(last_ns, activity->stalled_ns), group->started_ns);
}

/* Whether the current series of asks shows a running application. */
static bool has_enough_asks(const struct group *group) {
    const struct activity *activity = &group->activity;
    if (activity->last_ns == 0) {
        return false;
    }
    /* A holder's application may be working on the one yes that it got. */
    return activity_is_constant(activity) || group->held_count > 0 ||
           activity->last_ns - activity->series_began_ns >= SERIES_NS;
}

/* Whether the series is more than a burst, after which the application would time out again. */
static bool has_asked_long(const struct group *group) {
    const struct activity *activity = &group->activity;
    return activity_is_constant(activity) ||
           activity->last_ns - activity->series_began_ns >= group->config.ask_timeout_ns;
}

bool activity_fills_window(const struct group *group) {
    return group->activity.last_ns - group->activity.series_began_ns >= window_ns(group);
}

static bool is_after_gap(const struct group *group) {
    int64_t last_ns = group->activity.last_ns;
    return last_ns == 0 || group->now.boot_ns - last_ns >= window_ns(group);
}

bool activity_bridges_gap(const struct group *group) {
    return is_after_gap(group) &&
           (group->self.asked || group->now.boot_ns < loop_due_ns(&group->activity));
}

static void count_ask(struct activity *activity, const struct group *group) {
    int64_t now_ns = group->now.boot_ns;
    bool after_gap = is_after_gap(group);
    if (after_gap && activity_bridges_gap(group)) {
        activity->bridged_ns = now_ns;
    } else if (after_gap) {
        activity->series_began_ns = now_ns;
    }
    activity->max_gap_ns =
        max_i64(activity->max_gap_ns, after_gap ? 0 : now_ns - activity->last_ns);
    activity->last_ns = activity->other_ns = now_ns;
    activity->owed = false;
}

void activity_note_ask(struct activity *activity, const struct group *group, bool open) {
    bool first = activity->last_ns == 0;
    activity->open = open;
    count_ask(activity, group);
    bool turns_asked = !group->self.asked && has_enough_asks(group);
    bool turns_long = group->self.asked_briefly && has_asked_long(group);
    if (first || turns_asked || turns_long) {
        group_wake_at(group, group->now.boot_ns);
    }
}

void activity_note_loop(struct activity *activity, const struct group *group, bool on_time,
                        int64_t sleep_end_ns) {
    int64_t other_ns = activity->other_ns;
    activity_note_ask(activity, group, activity->open);
    activity->sleep_end_ns = sleep_end_ns;
    if (on_time && group->config.ask_timeout_ns > 0) {
        activity->other_ns = other_ns;
        group_wake_at(group, sleep_end_ns != 0 ? sleep_end_ns : NEVER_NS);
    }
}

bool activity_goes_by_sleep(const struct group *group) {
    return loop_due_ns(&group->activity) >= window_began_ns(group) + window_ns(group);
}

void activity_note_attachment(struct activity *activity, const struct group *group, bool attached) {
    size_t before = activity->attached_count;
    assert(attached || before > 0);
    activity->attached_count = attached ? before + 1 : before - 1;
    count_ask(activity, group);
    if (before == 0 || activity->attached_count == 0) {
        group_wake_at(group, group->now.boot_ns);
    }
}

void activity_owe_ask(struct activity *activity) {
    activity->owed = true;
}

/* Nobody can ask a frozen sidecar, so the application gets another window. It gets only one, or a
 * sidecar that is always late would never notice a dead application. */
void activity_notice_stall(struct activity *activity, const struct group *group) {
    int64_t now_ns = group->now.boot_ns;
    bool past_window = now_ns - group_grace_ns(group) > group->agenda->wake_ns &&
                       now_ns - activity->last_ns >= window_ns(group);
    bool past_sleep = now_ns - SLEEP_STALL_NS > group->agenda->wake_ns &&
                      activity_goes_by_sleep(group) && now_ns >= activity->sleep_end_ns;
    if ((past_window || past_sleep) && group->self.asked &&
        activity->stalled_ns <= activity->last_ns) {
        activity->stalled_ns = now_ns;
    }
}

struct activity_report activity_step(struct activity *activity, const struct group *group) {
    const struct member_record *self = &group->self;
    if (activity_is_constant(activity)) {
        count_ask(activity, group);
    }
    if (activity_goes_by_sleep(group)) {
        (void)group_due_or_wake(group, activity->sleep_end_ns); /* a late step then shows a stall */
    }
    int64_t max_ns =
        min_i64(window_ns(group), activity->owed ? activity->max_gap_ns + OWED_NS : NEVER_NS);
    int64_t until_ns = max_i64(window_began_ns(group) + max_ns, loop_due_ns(activity));
    bool quiet = group_due_or_wake(group, until_ns) && !work_is_in_progress(group);
    bool asked = !quiet && (self->asked || has_enough_asks(group));
    bool was_long = self->asked && !self->asked_briefly;
    bool asked_long = asked && (was_long || has_asked_long(group));
    bool turns_asked = asked && !self->asked && group->held_count == 0;
    bool turns_long =
        asked_long && self->asked_briefly && group->held_count < group->config.election_count;
    /* This costs a follower one or two beats when its application begins to ask. */
    if (turns_asked || turns_long) {
        sync_soon(group, false); /* the others need to know before the next race or step down */
    }
    quiet = quiet && group->config.election->require_app != APP_RULE_NEVER;
    return (struct activity_report){asked, asked && !asked_long, quiet};
}
