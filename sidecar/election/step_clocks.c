/* What the passing of time changes, whatever the event is. */
#include "election/step.h"

#include "election/acquire_delay.h"
#include "election/late_renewal.h"

void step_check_lease(struct step *step) {
    struct election *election = step->election;
    struct grant *grant = &election->grant;
    if (!grant_is_held(grant)) {
        return;
    }
    if (lease_is_over(&grant->lease, step->event->now) && !grant->overdue) {
        step->missed_deadline = true;
        unreliable_count_loss(election, step->now_ns);
        if (election->view.state != STATE_RESIGNING) {
            step_move(step, STATE_UNKNOWN, step->stalled ? REASON_PAUSED : REASON_DEADLINE);
        }
    }
    bool reader_doubts = step->event->handouts.doubted_ns > election->view.doubt_seen_ns;
    int64_t latched_ns = grant->lease.latched_ns;
    int64_t overtime_ns = late_renewal_overtime_ns(election);
    grant_check_clocks(grant, &election->app, step->event->now, reader_doubts,
                       late_renewal_skips_overtime(election) ? 0 : overtime_ns);
    if (!grant_is_held(grant)) {
        step_send_now(step);
        /* A renewal from the overtime may still be on its way to Redis. A release behind it would
         * make our successor wait for a whole ttl, where it can lead as soon as the key expires. */
        if (late_renewal_prefers_expiry(election) && overtime_ns > 0) {
            grant_forget(grant);
            acquire_delay_forget_expiry(election);
        }
    } else if (grant->lease.latched_ns != latched_ns) {
        election->next_op_ns = step->now_ns; /* a renewal can clear the doubt */
        if (election->view.state == STATE_LEADER) {
            step_move(step, STATE_UNKNOWN, REASON_CLOCK_STEP);
        }
    }
}

void step_check_wait(struct step *step) {
    struct election *election = step->election;
    if (election->grant.phase == GRANT_WAITING &&
        grant_wait_is_over(&election->grant, step->now_ns)) {
        if (election->failures == 0) {
            election->next_op_ns = step->now_ns; /* this renewal makes us leader */
        }
    }
}

void step_check_silence(struct step *step) {
    struct election *election = step->election;
    if (election->view.state == STATE_FOLLOWER &&
        step->now_ns - election->last_reply_ns >= election->config->ttl_ns) {
        enum election_reason reason = election->view.reason;
        if (reason != REASON_STORE_REFUSED) {
            reason = REASON_STORE_UNREACHABLE;
        }
        step_move(step, STATE_UNKNOWN, reason);
    }
}
