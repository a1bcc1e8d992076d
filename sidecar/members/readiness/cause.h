#ifndef GAVEL_MEMBERS_READINESS_CAUSE_H
#define GAVEL_MEMBERS_READINESS_CAUSE_H

#include "members/readiness/port.h"
#include "members/rule.h"

/* Why this sidecar is not ready. */

/* What we have seen of the port of --follow-port. */
struct port_watch {
    bool closed, was_open;
    bool seems_wrong;  /* it has never been open, although the application keeps asking */
    int64_t closed_ns; /* when it last closed */
};

/* The port of --follow-port has changed. Wakes the group. */
void cause_note_port(struct port_watch *watch, const struct group *group, enum port_state port);
/* Call it after an ask. An application that has asked for a whole window should listen by now. */
void cause_expect_open_port(struct port_watch *watch, const struct group *group);

/* The first cause that holds; CAUSE_NONE: we are ready. */
enum member_cause cause_find(const struct group *group);
/* CAUSE_PORT_CLOSED, CAUSE_WORK_STUCK, CAUSE_NOT_ASKED or CAUSE_NONE, whatever the pod's state. */
enum member_cause cause_of_app(const struct group *group);
/* Whether that cause is more than a slow start, so that a leader may step down for it. The result
 * means nothing for CAUSE_NONE. */
[[nodiscard]] bool cause_is_conclusive(const struct group *group);

#endif
