/*
 * When the next step on named locks is due. A step that comes too late costs the holders their
 * locks, but is safe. Only closing the table is urgent: see rule 5 in safety.c. Times are for the
 * default ttl of 10 s, and those with a star shrink with a shorter one. The earliest counts:
 *
 *     to                                    a step is due
 *     take, release, or close the table     at once
 *     survey, which also renews             3.3 s* after the last survey was sent
 *     survey while a call is put off        at once, and then every 250 ms: see session.c
 *     open the table, or remove a session   when safety.c allows it
 *     poll, if the store wakes us           with the next survey
 *     poll, if not, or in a closed table    5 to 250 ms after the last, and at least 1 ms per name
 *     return from outside                   after a random pause of up to 2 s
 *     delete the session                    a minute after its last call, or at the end of a drain
 *
 * Our own pause after trouble puts all of these off: see session.c. A congested store may ask for a
 * pause too, but that delays no renewal, closing or drain, and no call that won't wait.
 */
#include "locks/session.h"

#include "base/minmax.h"

constexpr int64_t POLL_MIN_NS = 5 * NS_PER_MS;
constexpr int64_t POLL_MAX_NS = 250 * NS_PER_MS;
constexpr int64_t POLL_PER_NAME_NS = NS_PER_MS;

/* Without messages from the store, a busy lock is polled often, and a quiet one less and less. */
int64_t intervals_poll_due_ns(const struct session *session) {
    if (list_is_empty(&session->queues.resting) || !list_is_empty(&session->queues.polled)) {
        return NEVER_NS;
    }
    if (session->polled_ns == POLL_NOW) {
        return 0;
    }
    if (session->wakes && (session->safety.open || session->config.efficiency)) {
        return session->survey_ns;
    }
    int64_t pause_ns = (session->polled_ns - session->progress_ns) / 4;
    pause_ns = max_i64(POLL_MIN_NS, min_i64(pause_ns, POLL_MAX_NS));
    pause_ns = max_i64(pause_ns, (int64_t)session->polled_names * POLL_PER_NAME_NS);
    return min_i64(session->polled_ns + pause_ns, session->survey_ns);
}

int64_t intervals_leave_due_ns(const struct session *session) {
    if (session->queues.count > 0 || session->safety.must_close) {
        return NEVER_NS;
    }
    return session->draining ? 0 : session->used_ns + SESSION_IDLE_NS;
}

bool intervals_can_wait(const struct session *session) {
    return session->queues.patient == session->queues.waiting && !session->draining &&
           !session->safety.must_close;
}

/* A congested store gets a pause, but not at the cost of the lease or of a call that can't wait. */
static int64_t pause_due_ns(const struct session *session) {
    if (session->paused_until_ns == 0 || !intervals_can_wait(session)) {
        return 0;
    }
    return session->safety.id != 0 ? min_i64(session->paused_until_ns, session->survey_ns)
                                   : session->paused_until_ns;
}

int64_t intervals_step_due_ns(const struct session *session) {
    if (!session->active || session->in_flight) {
        return NEVER_NS;
    }
    int64_t due_ns = min_i64(session->survey_ns, session->safety.removal_ns);
    due_ns =
        min_i64(due_ns, min_i64(intervals_poll_due_ns(session), intervals_leave_due_ns(session)));
    if (!list_is_empty(&session->queues.outside)) {
        due_ns = min_i64(due_ns, session->outside_ns);
    }
    if (session->safety.epoch != 0 && !session->safety.open) {
        due_ns = min_i64(due_ns, session->safety.open_at_ns);
    }
    if (!list_is_empty(&session->queues.urgent) || !list_is_empty(&session->queues.polled) ||
        session->safety.must_close) {
        due_ns = 0;
    }
    return max_i64(due_ns, max_i64(session->not_before_ns, pause_due_ns(session)));
}
