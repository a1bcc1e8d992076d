#include "members/stuck.h"

#include "members/work.h"

/* A revoke may leave no time at all, so the application gets one grace to answer it. */
static bool is_stuck(struct group *group, const struct candidacy *candidacy) {
    if (candidacy->election == NULL || candidacy->election->app.unanswered == 0) {
        return false;
    }
    int64_t due_ns = candidacy->election->app.answer_by_ns + group_grace_ns(group);
    return group_reached(group, max_i64(due_ns, work_deadline_ns(group, candidacy)));
}

void stuck_step(struct group *group, struct candidacy *candidacy) {
    bool stuck = is_stuck(group, candidacy);
    if (stuck != candidacy->stuck) {
        group->stuck_count = group->stuck_count - candidacy->stuck + stuck;
        candidacy->stuck = stuck;
        group_wake_at(group, group->now.boot_ns);
    }
}

/* The cause is that of the whole sidecar, but the work of its other elections may go on. And a
 * handover takes up to a ttl, so work that is only slow gets that long to end. */
int64_t stuck_step_down_ns(const struct group *group, const struct candidacy *candidacy) {
    assert(candidacy->leads);
    return candidacy->stuck ? candidacy->leads_since_ns + group_ttl_ns(group) : NEVER_NS;
}
