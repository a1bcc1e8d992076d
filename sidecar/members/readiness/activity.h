#ifndef GAVEL_MEMBERS_READINESS_ACTIVITY_H
#define GAVEL_MEMBERS_READINESS_ACTIVITY_H

#include "members/state.h"

/* Whether an application that only polls is running. Only activity.c writes `struct activity`. */

/* These three only note the event, and wake the group if activity_step() has something to do. */
void activity_note_ask(struct group *group, bool open);
void activity_note_loop(struct group *group, bool on_time, int64_t sleep_end_ns);
void activity_note_attachment(struct group *group, bool attached);
/* The lease may come our way, so the application has less time for its next ask. */
void activity_owe_ask(struct group *group);
/* Whether we turn `quiet` at the end of a loop's sleep, and not at that of the window. */
[[nodiscard]] bool activity_goes_by_sleep(const struct group *group);

/* Call it before a step, while group->wake_ns still shows when that step was due. */
void activity_notice_stall(struct group *group);
/* Updates `asked`, `asked_briefly`, `quiet` and `stopped` in our record. The cause may change. */
void activity_step(struct group *group);

#endif
