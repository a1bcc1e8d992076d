#ifndef GAVEL_MEMBERS_READINESS_POLL_PATTERN_H
#define GAVEL_MEMBERS_READINESS_POLL_PATTERN_H

#include "members/state.h"

/*
 * How the application uses its sidecar: it polls, asks only when a task is due, or doesn't ask at
 * all. That tells people what its silence means. It must never decide who leads, because an
 * application in a crash loop looks like one that asks rarely.
 */

/* Call it for each ask, before `activity.last_ns` is updated. `bridged`: announced work or an open
 * connection covers the time since the last one. */
void poll_pattern_note_ask(struct group *group, bool bridged);

/* The longest pause of an application that asks too rarely for --ask-timeout, or else 0. */
int64_t poll_pattern_rare_pause_ns(const struct group *group);
/* Whether --ask-timeout has passed, and the application has at most made one burst of asks. */
[[nodiscard]] bool poll_pattern_never_asks(const struct group *group);
/* Whether our application used to poll, and has stopped or only just resumed. `asked_long`: it has
 * now kept asking for one --ask-timeout. */
[[nodiscard]] bool poll_pattern_has_stopped(struct group *group, bool asked_long);
/* Whether the record shows an application that polls steadily. */
[[nodiscard]] bool poll_pattern_keeps_asking(const struct member_record *record);

#endif
