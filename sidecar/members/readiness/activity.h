#ifndef GAVEL_MEMBERS_READINESS_ACTIVITY_H
#define GAVEL_MEMBERS_READINESS_ACTIVITY_H

#include "members/rule.h"

/* An idle timeout that shows whether an application that only polls is running. */

/* What we have seen of our application. An ask about any election counts for all. */
struct activity {
    int64_t series_began_ns, last_ns; /* of the latest series of asks; 0: nobody has ever asked */
    int64_t bridged_ns;    /* the last ask after a gap that only announced work has bridged */
    int64_t stalled_ns;    /* when our own stall last outlasted the time for an ask */
    int64_t max_gap_ns;    /* the longest gap between two asks of any series */
    int64_t sleep_end_ns;  /* as last passed to group_loop_asked() */
    int64_t other_ns;      /* the last ask, apart from those of a loop that is on time */
    bool owed;             /* no ask has come since we saw that a leader's work fails */
    bool open;             /* a long poll or a watch is open */
    size_t attached_count; /* elections with an attached application */
};

/* These three only note the event, and wake the group if activity_step() has something to do.
 * Call poll_pattern_note_ask() first, because it needs the time of the previous ask. */
void activity_note_ask(struct activity *activity, const struct group *group, bool open);
void activity_note_loop(struct activity *activity, const struct group *group, bool on_time,
                        int64_t sleep_end_ns);
void activity_note_attachment(struct activity *activity, const struct group *group, bool attached);
/* The lease may come our way, so the application has less time for its next ask. */
void activity_owe_ask(struct activity *activity);
/* Whether an attachment, a long poll or a watch counts as asking all the time. */
[[nodiscard]] static inline bool activity_is_constant(const struct activity *activity) {
    return activity->open || activity->attached_count > 0;
}
/* Whether the latest series of asks has lasted a whole window. */
[[nodiscard]] bool activity_fills_window(const struct group *group);
/* Whether the last ask is a window ago, but announced work or a sleep has bridged that gap. */
[[nodiscard]] bool activity_bridges_gap(const struct group *group);
/* Whether we turn `quiet` at the end of a loop's sleep, and not at that of the window. */
[[nodiscard]] bool activity_goes_by_sleep(const struct group *group);

/* Call it before a step, while the agenda still shows when that step was due. */
void activity_notice_stall(struct activity *activity, const struct group *group);

/* The new values of these flags in our record. The cause may change with them. */
struct activity_report {
    bool asked, asked_briefly, quiet;
};
struct activity_report activity_step(struct activity *activity, const struct group *group);

#endif
