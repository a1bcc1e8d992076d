/*
 * How long a leader holds on to its lock after it has missed its deadline.
 *
 * On a standalone server, grant.c allows an "overtime" of one margin. Readers get a no, but
 * renewals go on, and one that succeeds lets the grant lead again. With a ttl of 10 s:
 *
 *      0 s  A renews, and soon afterwards the server stalls.
 *      8 s  A's deadline passes, and it stops leading.
 *      9 s  The server goes on. A's next renewal succeeds, and it leads again.
 *     10 s  Had the stall lasted until now, A's grant would be over.
 *
 * grant.c makes that safe. This file only decides whether we want the overtime, since each renewal
 * also keeps the lock from the others. And it decides how we let go. On Redis, a late release can't
 * write the clean mark, so our successor might have to wait a whole ttl. If the key expires
 * instead, it can normally lead at once. So after the overtime we leave the key to expire, unless a
 * quick reply later shows that it is still there.
 */
#include "election/late_renewal.h"

/* We use the overtime unless we want to leave anyway. With `--on-renew-failure step-down`, the
 * grant ends at its deadline. */
int64_t late_renewal_overtime_ns(const struct election *election) {
    if (election->config->step_down || election->leaving != LEAVING_NO) {
        return 0;
    }
    if (election->config->session_lock && unreliable_must_hand_over(election)) {
        return 0; /* the late mark hands over one round trip sooner */
    }
    return grant_overtime_ns(&election->grant);
}

/* Even our comeback was too slow. One more renewal would probably come back too late as well, but
 * still reach Redis, and keep the key from the others for another ttl. So we give up at once,
 * unless we have announced work, or the members show that nobody else could work. */
bool late_renewal_skips_overtime(const struct election *election) {
    const struct grant *grant = &election->grant;
    bool in_comeback = grant->phase == GRANT_WAITING && grant->awaits == AWAITS_OURSELVES;
    bool replaceable = !election->advice.alone && !election->advice.needed;
    bool slow = election->losses.renewal_took_ns > election->config->ttl_ns / 4;
    return in_comeback && slow && replaceable && late_renewal_prefers_expiry(election);
}

bool late_renewal_prefers_expiry(const struct election *election) {
    return election->grant.standalone && !election->config->session_lock &&
           !election->config->efficiency;
}

bool late_renewal_lets_expire(const struct election *election, int64_t now_ns) {
    int64_t took_ns = now_ns - election->op_started_ns;
    return late_renewal_prefers_expiry(election) && took_ns > election_attempt_ns(election->config);
}
