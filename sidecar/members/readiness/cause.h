#ifndef GAVEL_MEMBERS_READINESS_CAUSE_H
#define GAVEL_MEMBERS_READINESS_CAUSE_H

#include "members/state.h"

/* Why this sidecar is not ready. */

/* The port of --follow-port has changed. Wakes the group. */
void cause_note_port(struct group *group, enum port_state port);
/* The application has kept asking for a whole window, so it should listen by now. */
void cause_expect_open_port(struct group *group);

/* The first cause that holds; CAUSE_NONE: we are ready. */
enum member_cause cause_find(const struct group *group);
/* CAUSE_PORT_CLOSED, CAUSE_WORK_STUCK, CAUSE_NOT_ASKED or CAUSE_NONE, whatever the pod's state. */
enum member_cause cause_of_app(const struct group *group);
/* Whether that cause is more than a slow start, so that a leader may step down for it. The result
 * means nothing for CAUSE_NONE. */
[[nodiscard]] bool cause_is_conclusive(const struct group *group);

#endif
