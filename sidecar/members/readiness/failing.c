/*
 * Follows what applications say about their work. A leader whose work fails lets another replica
 * try, by rule 5 in step_down.c. That rule has its own times, so an outage doesn't change how soon
 * we step down for any other fault. Nor does the time of failing count towards the 3 s after
 * --ask-timeout.
 *
 * Suppose that the work of the leader A fails, and that the application on B is dead. Without
 * --ask-timeout, B would keep the lease that A gives up. So a replica whose application doesn't ask
 * competes last (race.c). If it holds no lock, it also owes an ask (activity.c). For both, B must
 * read A's record in the 12 s before A steps down, which a long ttl or a group of over five may
 * miss.
 */
#include "members/readiness/failing.h"

#include "members/state.h"

void failing_set(struct failing_work *work, const struct candidacy *candidacy, bool failing) {
    bool fails = failing && candidacy->we_hold;
    if (fails != work->fails) {
        work->fails = fails;
        work->since_ns = candidacy->group->now.boot_ns;
        group_wake_at(candidacy->group, candidacy->group->now.boot_ns);
    }
}

void failing_step(struct failing_work *work, const struct candidacy *candidacy) {
    const struct member *holder = roster_find(&candidacy->group->roster, candidacy->holder);
    const struct member *last = roster_find(&candidacy->group->roster, candidacy->predecessor);
    bool left_unready = last != nullptr && flapping_reported(candidacy, &last->record).led_unready;
    work->inherited = candidacy->we_hold && (work->inherited || left_unready);
    work->holder_fails = holder != nullptr && holder->record.cause == CAUSE_WORK_FAILING;
}
