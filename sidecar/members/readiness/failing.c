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

#include "members/placement/flapping.h"
#include "members/readiness/activity.h"

void failing_set(struct group *group, struct candidacy *candidacy, bool failing) {
    struct failing_work *work = &candidacy->failing_work;
    bool fails = failing && candidacy->we_hold;
    if (fails != work->fails) {
        group->failing_work_count = group->failing_work_count - work->fails + fails;
        work->fails = fails;
        work->since_ns = group->now.boot_ns;
        group_wake_at(group, group->now.boot_ns);
    }
}

void failing_step(struct group *group, struct candidacy *candidacy) {
    struct failing_work *work = &candidacy->failing_work;
    const struct member *holder = roster_find(&group->roster, candidacy->holder);
    const struct member *last = roster_find(&group->roster, candidacy->predecessor);
    failing_set(group, candidacy, work->fails); /* the end of the grant clears it */
    bool left_unready = last != nullptr && flapping_reported(candidacy, &last->record).led_unready;
    work->inherited = candidacy->we_hold && (work->inherited || left_unready);
    candidacy->holder_fails = holder != nullptr && holder->record.cause == CAUSE_WORK_FAILING;
    if (candidacy->holder_fails && group->held_count == 0) {
        activity_owe_ask(group);
    }
}
