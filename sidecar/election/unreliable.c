/*
 * When a leader with a bad connection leaves the lock to the others.
 *
 * Comebacks (acquire_delay.c) have a drawback. If A's connection is bad for good, A would lose the
 * lock and take it back for ever, beside a healthy B. So A counts its "losses": the deadlines that
 * it has missed, and the grants that it has lost with a connection. On PostgreSQL, with a ttl of
 * 10 s:
 *
 *      0 s  A's connection is reset. A comes back, and leads again at 2 s.
 *     10 s  The same happens again.
 *     20 s  After this third loss, A is "unreliable". It comes back only to release the lock with
 *           the clean mark, which spares B its wait.
 *     22 s  A's answers have expired, so it releases. B leads at once.
 *
 * Unless the members show that no other replica competes, A becomes unreliable
 *
 *  - at the third loss in five minutes, or in 10 ttl if that is longer;
 *  - on a standalone server, at the first loss, if a renewal takes over half the lease (4 s);
 *  - on any other server, at a loss during a comeback.
 *
 * It then hands over. If it can still clear its doubt or come back, it does so only to write the
 * clean mark (step_reply.c). It leaves a free lock alone for two graces (acquire_delay.c). The
 * sidecar logs `stepping-down` with the reason `unreliable`, which the history shows too. All this
 * ends when another replica holds the lock, or A keeps a new grant. So with `--members off` and no
 * other replica, A takes the lock again after those two graces, 2.5 s on PostgreSQL.
 *
 * A doesn't hand over while the members advise that it is `needed`: during announced work, or if no
 * other member can do the work. A member can't if its condition is worse than A's, or if its
 * application has neither asked nor attached while A's asks. A new member counts as asked for the
 * first 3 to 8 s, and an unready pod is no worse if pods may become ready only by leading. The
 * records may be wrong, and further losses could keep everybody from leading until the work ends.
 * So both reasons end once A hasn't led for 2 ttl.
 */
#include "election/unreliable.h"

#include "base/minmax.h"
#include "election/election.h"

#include <string.h>

/* A loss counts for the longer of these times. */
constexpr int64_t LOSS_MEMORY_NS = 300 * NS_PER_S;
constexpr int LOSS_MEMORY_TTLS = 10;

bool unreliable_must_hand_over(const struct election *election) {
    return election->losses.unreliable && !election->advice.needed;
}

/* If each renewal takes over half the lease, the next one can't arrive before the deadline. */
static bool renewals_are_too_slow(const struct election *election) {
    const struct election_config *config = election->config;
    return election->losses.renewal_took_ns > (config->ttl_ns - config->margin_ns) / 2;
}

void unreliable_count_loss(struct election *election, int64_t now_ns) {
    int64_t *lost_ns = election->losses.lost_ns;
    int64_t memory_ns = max_i64(LOSS_MEMORY_NS, LOSS_MEMORY_TTLS * election->config->ttl_ns);
    bool too_often = lost_ns[0] != 0 && now_ns - lost_ns[0] < memory_ns;
    /* Only a standalone server allows a second comeback. If we took the lock and lost it again,
     * the followers' wait would start anew. */
    bool in_comeback = election->grant.awaits == AWAITS_OURSELVES && !election->grant.standalone;
    bool too_slow = election->grant.standalone && renewals_are_too_slow(election);
    election->losses.unreliable = (too_often || in_comeback || too_slow) && !election->advice.alone;
    memmove(lost_ns, lost_ns + 1, (LOSSES_ALLOWED - 1) * sizeof *lost_ns);
    lost_ns[LOSSES_ALLOWED - 1] = now_ns;
}

void unreliable_time_renewal(struct election *election, const struct election_event *event) {
    int64_t sent_ns = event->reply.sent.boot_ns;
    /* A renewal that was under way at the deadline is slow in any outage, however good the
     * connection is afterwards. */
    if (sent_ns < election->grant.lease.latched_ns) {
        return;
    }
    election->losses.renewal_took_ns = event->now.boot_ns - sent_ns;
    if (renewals_are_too_slow(election) && election->grant.overdue && !election->advice.alone) {
        election->losses.unreliable = true;
    }
}

void unreliable_forgive(struct election *election) {
    election->losses.unreliable = false;
}
