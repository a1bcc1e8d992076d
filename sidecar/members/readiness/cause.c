/*
 * Why this sidecar is not ready. It has one cause at a time, which is the first of these that
 * holds:
 *
 *     resign-leaving    gavelctl resign --leaving has been run since our start
 *     pod-terminating   --follow-pod shows that our pod is being deleted
 *     pod-not-ready     --follow-pod doesn't show that it is ready
 *     port-closed       nothing listens on the port of --follow-port, and no application is
 *                       attached; or it was lost during work that is still going on (work.c)
 *     work-stuck        revoked work has not ended in time (stuck.c)
 *     not-asked         we are not `asked`, and have --ask-timeout or owe an ask (activity.c)
 *     work-failing      the application reports that its work fails (failing.c)
 *
 * The first two make us `leaving`, and the others `unready`. group.c keeps the first three in
 * `given_cause`, and its update_cause() puts the cause into our record. This file also keeps
 * `struct port_watch`, because only the port's past shows whether a closed one means a crash, a
 * slow start or a wrong option.
 *
 * With --ask-timeout, a closed port is ignored if it seems to be the wrong one: it has never been
 * open, although the application keeps asking.
 */
#include "members/readiness/cause.h"

#include "members/state.h"

void cause_note_port(struct port_watch *watch, const struct group *group, enum port_state port) {
    if (port == PORT_CLOSED && !watch->closed) {
        watch->closed_ns = group->now.boot_ns;
    }
    watch->seems_wrong &= port != PORT_OPEN;
    watch->closed = port == PORT_CLOSED;
    watch->was_open |= port == PORT_OPEN;
    group_wake_at(group, group->now.boot_ns);
}

void cause_expect_open_port(struct port_watch *watch, const struct group *group) {
    if (group_misses_port(group) && !watch->was_open && !watch->seems_wrong &&
        activity_fills_window(group)) {
        watch->seems_wrong = true;
        group_wake_at(group, group->now.boot_ns);
    }
}

static bool has_timed_out(const struct group *group) {
    return (group->config.ask_timeout_ns > 0 || group->activity.owed) && !group->self.asked;
}

enum member_cause cause_of_app(const struct group *group) {
    /* A wrong port would keep all replicas unready, so that --ask-timeout found no successor. */
    bool ignores_port = group->port.seems_wrong && group->config.ask_timeout_ns > 0;
    if ((group_misses_port(group) && !ignores_port) || group->lost_port_count > 0) {
        return CAUSE_PORT_CLOSED;
    }
    if (group->stuck_count > 0) {
        return CAUSE_WORK_STUCK;
    }
    return has_timed_out(group) ? CAUSE_NOT_ASKED : CAUSE_NONE;
}

bool cause_is_conclusive(const struct group *group) {
    if (group->stuck_count > 0) {
        return true;
    }
    /* An application may ask once, and then migrate its database before it listens. */
    bool may_be_starting = group->activity.last_ns != 0 && !group->port.was_open;
    return has_timed_out(group) || !may_be_starting;
}

enum member_cause cause_find(const struct group *group) {
    enum member_cause cause =
        group->given_cause != CAUSE_NONE ? group->given_cause : cause_of_app(group);
    return cause == CAUSE_NONE && group->failing_work_count > 0 ? CAUSE_WORK_FAILING : cause;
}
