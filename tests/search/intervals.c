#include "intervals.h"

#include "choices.h"
#include "election/intervals.h"
#include "world.h"

#include <string.h>

constexpr int64_t LATER_NS = 1000 * START_NS;

void intervals_override(struct election *election, struct election_event *event) {
    bool due = event->type == EVENT_TICK;
    event->advice.pending = !due; /* so a follower sends nothing */
    election->next_op_ns = due ? event->now.boot_ns : LATER_NS;
    election->leave_by_ns = LATER_NS;
    election->sit_out_until_ns = 0;
    election->last_reply_ns = event->now.boot_ns; /* no rule may rely on forgetting a stamp */
    election->delay.watched_ns = 0;
    election->losses.renewal_took_ns = 0;
    memset(election->losses.lost_ns, 0, sizeof election->losses.lost_ns);
    /* A replica that comes back, or clears a doubt, may be one that keeps losing its grants. */
    bool yes = event->type == EVENT_REPLY && event->reply.outcome == OUTCOME_YES;
    struct shortcut_notes notes = election->grant.notes;
    shortcuts_check_clocks(&notes, event->now); /* as the step will, and as the fold has */
    const struct own_note *own = &notes.own;
    bool noted = election->op == OP_ACQUIRE && own->token != 0 &&
                 memcmp(own->nonce, event->reply.row.nonce, NONCE_BYTES) == 0;
    bool comes_back = yes && (noted || (election->op == OP_RENEW && election->grant.overdue));
    election->losses.unreliable = comes_back && choose(2) == 1;
    /* Whether a comeback uses its overtime depends on its link, so both must be searched. */
    const struct grant *grant = &election->grant;
    if (grant->phase == GRANT_WAITING && grant->awaits == AWAITS_OURSELVES &&
        lease_is_over(&grant->lease, event->now) &&
        event->now.boot_ns < grant->lease.boot_deadline_ns + grant_overtime_ns(grant)) {
        election->losses.renewal_took_ns = choose(2) == 1 ? election->config->ttl_ns / 3 : 0;
    }
}

/* The linker calls this instead of acquire_delay_end_ns(). */
int64_t __wrap_acquire_delay_end_ns(const struct election *election, int64_t now_ns);

int64_t __wrap_acquire_delay_end_ns(const struct election *election, int64_t) {
    return election->advice.graces > 0 ? LATER_NS : 0;
}

int64_t intervals_renewal_ns(const struct election *, const struct election_event *event) {
    return intervals_after_grant_ns(event);
}

int64_t intervals_poll_at_ns(const struct election *election, const struct election_event *event) {
    return intervals_renewal_ns(election, event);
}

int64_t intervals_retry_ns(const struct election *election, const struct election_event *event) {
    return intervals_renewal_ns(election, event);
}

int64_t intervals_soon_ns(const struct election_event *event) {
    return intervals_after_grant_ns(event);
}

int64_t intervals_after_release_ns(const struct election *election,
                                   const struct election_event *event, bool) {
    return intervals_renewal_ns(election, event);
}

int64_t intervals_resigned_pause_ns(const struct election *election,
                                    const struct election_event *event) {
    return intervals_renewal_ns(election, event);
}

int64_t intervals_after_grant_ns(const struct election_event *) {
    return LATER_NS;
}

void intervals_limit_request(const struct election *election, int64_t,
                             struct store_request *request) {
    request->patience_ns = election_attempt_ns(election->config);
    request->timeout_ns = election->config->ttl_ns - election->config->margin_ns;
}
