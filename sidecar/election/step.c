/* What several parts of a step need. */
#include "election/step.h"

#include "base/minmax.h"
#include "election/acquire_delay.h"
#include "election/intervals.h"

#include <string.h>

/* An illegal change ends the process, which is safe because the lease then expires. This must hold
 * with NDEBUG as well, so it is not an assert(). */
void step_move(struct step *step, enum election_state to, enum election_reason reason) {
    struct view *view = &step->election->view;
    view->reason = reason;
    if (view->state == to) {
        return;
    }
    if (!election_transition_find(view->state, to)) {
        __builtin_trap();
    }
    view->state = to;
    view->since_real_ns = step->event->now.real_ns;
    if (to != STATE_FOLLOWER) {
        memset(view->holder, 0, sizeof view->holder); /* step_finish_view() compares all bytes */
        view->holder_since_ms = 0;
        view->holder_has_our_identity = false;
    }
}

void step_send_now(struct step *step) {
    step->election->failures = 0;
    step->election->next_op_ns = step->now_ns;
}

void step_send_by(struct step *step, int64_t at_ns) {
    step->election->next_op_ns = min_i64(step->election->next_op_ns, at_ns);
}

void step_abandon(struct step *step) {
    grant_abandon(&step->election->grant);
    step_send_now(step);
}

enum sit_out step_why_sit_out(const struct step *step) {
    const struct election *election = step->election;
    int64_t now_ns = step->now_ns;
    if (election->advice.paused) {
        return SIT_OUT_PAUSED;
    }
    if (election->config->observes || (election->app.required && !election->app.attached)) {
        return SIT_OUT_NO_APP;
    }
    if (election->app.hung) {
        return SIT_OUT_APP_HUNG;
    }
    if (election->app.unhealthy) {
        return SIT_OUT_APP_UNHEALTHY;
    }
    if (now_ns < election->sit_out_until_ns) {
        return SIT_OUT_RESIGNED;
    }
    return attachment_may_be_working(&election->app, now_ns) ? SIT_OUT_APP_STOPPING : SIT_OUT_NONE;
}

bool step_may_compete(const struct step *step) {
    return step_why_sit_out(step) == SIT_OUT_NONE;
}

void step_acquire_soon(struct step *step) {
    struct election *election = step->election;
    if (election->op == OP_ACQUIRE) {
        election->release_seen = true;
        election->release_clean = false;
    } else if (election->grant.phase == GRANT_NONE) {
        step_send_by(step, intervals_soon_ns(step->event));
    }
}

void step_await_turn(struct step *step) {
    struct election *election = step->election;
    if (election->delay.vacant_since_ns != NEVER_NS && step_may_compete(step)) {
        int64_t look_ns = step->now_ns + election_grace_ns(election->config) / 2;
        step_send_by(step, min_i64(look_ns, acquire_delay_end_ns(election, step->now_ns)));
    }
}
