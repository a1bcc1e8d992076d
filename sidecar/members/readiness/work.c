/*
 * Announced work. A slow piece of work and a crash look the same to a sidecar, so an application
 * that polls can announce its work. It can do that on every store, and also with --members off. The
 * advice then has no step down until that work is over. If one becomes due meanwhile, we step down
 * at the next request with `work=`, and answer that request with a no. The election's safety rules
 * know nothing of that work, so the lease and the validity of answers don't depend on it.
 *
 * If the port of --follow-port closes during the work, the application may have crashed. It may
 * also be finishing its work after SIGTERM. So we wait up to 30 s in all, whatever the ttl:
 *
 *      0 s  The application announces 5 minutes of work.
 *      5 s  Its port closes. A step down now waits only until 35 s.
 *     15 s  The port reopens, so the 5 minutes count again. But it was closed for 3 s or more, so
 *           we stay unready, and step down after the work.
 *     40 s  The port closes again. 20 s are left, so a step down waits until 60 s.
 *
 * If the port reopens in less than 3 s, that time is not deducted. If it is already closed when the
 * work begins, the 30 s start with the work. The limit doesn't apply to a `leaving` replica, or to
 * a port that has never been open. It does apply after a failed liveness probe, because the kubelet
 * then restarts only the application, and the replica isn't `leaving`.
 *
 * An application may crash in each piece of work, but restart so quickly that we keep leading. We
 * report `work-not-ended` after three suspect pieces in a row. A piece is suspect if the port
 * closed or the application fell silent during it. Sending `work=0s` resets the count.
 *
 * A call in the work may hang while another thread keeps asking, so that the replica looks healthy.
 * We report `work-overrun` from the end of the announced time until the next `work=`. We do so even
 * if another replica has taken over, because that doesn't end the hang, and we may lead again.
 * But a follower may never send another `work=`, so there a restart of the application ends it too.
 */
#include "members/readiness/work.h"

#include "members/state.h"

#include <inttypes.h>
#include <stdio.h>

/* A server closes its port at SIGTERM and works on, often without a preStop hook to tell us so.
 * This is the default grace period of a pod, after which the kubelet kills it. */
constexpr int64_t SHUTDOWN_NS = 30 * NS_PER_S;

static int64_t began_ns(const struct work *work) {
    return work->until_ns - work->length_ns;
}

void work_begin(struct work *work, const struct group *group, uint64_t token, int64_t length_ns) {
    assert(work->until_ns == 0);
    work->until_ns = group->now.boot_ns + length_ns;
    work->due_ns = work->until_ns;
    work->length_ns = length_ns;
    work->token = token;
    work->closed_for_ns = 0;
}

/* After work=0s, the next announcement finds no open piece, which resets the count. */
void work_end(struct work *work, const struct group *group) {
    int64_t doubt_ns = max_i64(group->activity.bridged_ns, group->port.closed_ns);
    bool may_have_crashed = work->until_ns != 0 && doubt_ns > began_ns(work);
    work->unended = may_have_crashed ? work->unended + 1 : 0;
    work->until_ns = 0;
    work->due_ns = 0;
    work->overran = false;
}

bool work_is_not_ended(const struct candidacy *candidacy) {
    return candidacy->work.until_ns != 0 && candidacy->work.unended >= WORK_UNENDED_REPORTED;
}

static bool is_leaving(const struct group *group) {
    return member_cause_condition(group->given_cause) == CONDITION_LEAVING;
}

/* A step down that has begun ends the work, but after SIGTERM the release waits for it. A sidecar
 * that is `leaving` is the exception. In a pod, it gets SIGTERM once its application has exited,
 * often without sending work=0s. Waiting would then add the drain and a ttl to each rollout. */
static bool step_down_ends_work(const struct group *group, const struct election *election) {
    return election->view.state == STATE_RESIGNING &&
           (election->leaving != LEAVING_EXIT || is_leaving(group));
}

/* It has been silent for a whole window, or its port has closed, and it asks again. A thread that
 * asks beside a hung one has no such gap, and a loop that hangs doesn't ask. */
static bool app_has_restarted(const struct group *group, const struct work *work) {
    const struct activity *activity = &group->activity;
    int64_t back_ns = max_i64(activity->series_began_ns, activity->bridged_ns);
    back_ns = max_i64(back_ns, group->port.closed ? 0 : group->port.closed_ns);
    return back_ns > work->due_ns - work->length_ns && activity->last_ns > work->due_ns;
}

void work_step(struct work *work, const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    if (work->overran && !candidacy->we_hold && app_has_restarted(group, work)) {
        work_end(work, group);
    }
    if (work->due_ns == 0 || work->overran) {
        return;
    }
    work->overran = group_due_or_wake(group, work->due_ns);
    /* A lost lease alone doesn't end it, because we may get the next grant too. */
    if (work->overran || candidacy->holder != group->hash ||
        step_down_ends_work(group, candidacy->election)) {
        work->until_ns = 0;
    }
    if (work->overran && group->config.overran != nullptr) {
        group->config.overran(group->config.context, candidacy->index);
    }
}

/* This goes by the port and not by our cause, in which --follow-pod hides the port. */
static bool app_may_have_crashed(const struct group *group) {
    return group->port.was_open && group_misses_port(group) && !is_leaving(group);
}

static int64_t closed_since_ns(const struct group *group, const struct work *work) {
    return max_i64(group->port.closed_ns, began_ns(work));
}

int64_t work_deadline_ns(const struct candidacy *candidacy) {
    const struct work *work = &candidacy->work;
    if (work->until_ns != 0 && app_may_have_crashed(candidacy->group)) {
        /* An application in a crash loop must not get the whole time again after each restart. */
        int64_t left_ns = SHUTDOWN_NS - work->closed_for_ns;
        return min_i64(work->until_ns, closed_since_ns(candidacy->group, work) + left_ns);
    }
    return work->until_ns;
}

bool work_note_open_port(struct work *work, const struct group *group) {
    if (work->until_ns == 0 || !app_may_have_crashed(group) ||
        group->now.boot_ns < group->port.closed_ns + UNREADY_NS) {
        return false;
    }
    bool is_new = !work->lost_port;
    work->closed_for_ns += group->now.boot_ns - closed_since_ns(group, work);
    work->lost_port = true;
    return is_new;
}

bool work_settle(struct work *work) {
    bool ends = work->lost_port && work->until_ns == 0;
    work->lost_port = work->lost_port && !ends;
    return ends;
}

static bool is_at_work(const struct candidacy *candidacy) {
    return !group_due_or_wake(candidacy->group, work_deadline_ns(candidacy));
}

bool work_defers_step_down(const struct candidacy *candidacy) {
    return candidacy->we_hold && is_at_work(candidacy);
}

bool work_is_in_progress(const struct group *group) {
    for (size_t i = 0; i < group->config.election_count; i++) {
        if (is_at_work(&group->candidacies[i])) {
            return true;
        }
    }
    return false;
}

bool work_describe(const struct group *group, size_t election, char text[WORK_TEXT_SIZE]) {
    for (size_t i = 0; i < group->config.election_count; i++) {
        const struct candidacy *candidacy = &group->candidacies[i];
        if ((election == ALL_ELECTIONS || election == i) && work_defers_step_down(candidacy)) {
            int64_t seconds = (candidacy->work.length_ns + NS_PER_S - 1) / NS_PER_S;
            snprintf(text, WORK_TEXT_SIZE, "%s has announced work of up to %" PRId64 " s in %s",
                     group->self.identity, seconds, group->config.elections[i]);
            return true;
        }
    }
    return false;
}
