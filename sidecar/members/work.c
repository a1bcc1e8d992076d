#include "members/work.h"

#include <inttypes.h>
#include <stdio.h>

/* An application may close its port at SIGTERM. The preStop hook may run this much later. */
#define HOOK_DELAY_NS (3 * NS_PER_S)

void work_step(struct group *group, struct candidacy *candidacy) {
    struct work *work = &candidacy->work;
    if (work->until_ns == 0) {
        return;
    }
    /* A lost lease alone doesn't end it, because we may get the next grant too. */
    if (candidacy->holder != group->hash || candidacy->election->view.state == STATE_RESIGNING) {
        work->until_ns = 0;
    } else if (group_reached(group, work->until_ns)) {
        work->until_ns = 0;
        if (group->config.overran != NULL) {
            group->config.overran(group->config.context, (size_t)(candidacy - group->candidacies));
        }
    }
}

/* This goes by the port and not by our cause, in which --follow-pod hides the port. */
static bool app_has_crashed(const struct group *group) {
    bool leaving = member_cause_condition(group->given_cause) == CONDITION_LEAVING;
    return group->asking.port_was_open && asking_misses_port(&group->asking) && !leaving;
}

int64_t work_deadline_ns(const struct group *group, const struct candidacy *candidacy) {
    if (candidacy->work.until_ns != 0 && app_has_crashed(group)) {
        return min_i64(candidacy->work.until_ns, group->asking.port_closed_ns + HOOK_DELAY_NS);
    }
    return candidacy->work.until_ns;
}

static bool is_at_work(struct group *group, const struct candidacy *candidacy) {
    return !group_reached(group, work_deadline_ns(group, candidacy));
}

bool work_defers_step_down(struct group *group, const struct candidacy *candidacy) {
    return candidacy->holds && is_at_work(group, candidacy);
}

bool work_is_in_progress(struct group *group) {
    for (size_t i = 0; i < group->config.election_count; i++) {
        if (is_at_work(group, &group->candidacies[i])) {
            return true;
        }
    }
    return false;
}

bool work_describe(struct group *group, size_t election, char text[WORK_TEXT_SIZE]) {
    for (size_t i = 0; i < group->config.election_count; i++) {
        const struct candidacy *candidacy = &group->candidacies[i];
        if ((election == ALL_ELECTIONS || election == i) &&
            work_defers_step_down(group, candidacy)) {
            int64_t seconds = (candidacy->work.length_ns + NS_PER_S - 1) / NS_PER_S;
            (void)snprintf(text, WORK_TEXT_SIZE,
                           "%s has announced work of up to %" PRId64 " s in %s",
                           group->self.identity, seconds, group->config.elections[i]);
            return true;
        }
    }
    return false;
}
