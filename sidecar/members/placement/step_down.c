/*
 * What makes a leader step down, and in which order. Times are for the default ttl of 10 s. Those
 * with a * scale with the ttl.
 *
 * This file doesn't release the lock. It chooses our grant's token and a reason for the advice, and
 * the election then steps down (election/step_advice.c). There are nine rules for that. While the
 * application is in announced work, all of them wait (work.c).
 *
 *        we                        wait for                     reason       function
 *     1. are paused                nothing                      maintenance  step_down_is_paused()
 *     2. got resign --leaving      nothing                      leaving      step_down_advise()
 *     3. are asked to transfer     the target to know of it;    transferred  transfer_plan()
 *                                  the others, up to 35 s*
 *
 * These three are tried first, in this order. Rules 1 and 2 apply even if nobody can take over. The
 * 35 s of rule 3 are longer if members beat less often (command_round_ns()).
 *
 * Rules 4 to 9 need a member that competes, ranks above us, and whose beat is not overdue.
 * find_successor() tries them in order for one member, and then goes on to the next member.
 *
 *     4. are leaving: our pod is   a fresh read, but at most    leaving      unfit_plan()
 *        terminating, or we lead   one grace
 *        again after rule 2
 *     5. have work that fails      12 s or 48 s, and then the   unready      failing_work_plan()
 *                                  next report of a failure
 *     6. have a closed port, stuck our tolerance, and a member  unready      failed_app_plan()
 *        work, or are not asked    that has been ready for 3 s
 *     7. are in an unready pod     our tolerance: 3 s or more   unready      unready_pod_plan()
 *     8. lead an election of the   30 s*                        rebalanced   share_plan()
 *        member's share
 *     9. have a lower priority     the time of --preempt        preempted    preempt_plan()
 *
 * For rules 4 to 7, the member must be in a better condition. Only one of them applies at a time,
 * because a sidecar has one cause. cause.c takes the first of: leaving, an unready pod, a closed
 * port, stuck work, not being asked, failing work.
 *
 * Rules 8 and 9 need --spread and --preempt, and don't undo a transfer. With three or more members,
 * they wait at least for one interval between beats. Their waits double with each fault of the
 * member (flapping.c).
 *
 * If no better member takes over, rules 4 to 9 rest for 10 s*, and for twice as long each time.
 *
 * The election also ends our leadership by itself, in (a) and (c) below. These wait for no
 * successor, and stop the yeses at once. Only after SIGTERM does the release wait for announced
 * work. Each of the election's steps goes through this list (election_step()):
 *
 *     a. the lease has expired, or the clocks put it in doubt      election/step_clocks.c
 *     b. the advice, from rules 1 to 9                             election/step_advice.c
 *     c. the event of that step, which may be:
 *        SIGTERM, or `resign`                                      election/election.c
 *        the attached application is gone, hangs or resigns;       election/step_app.c
 *        or --app-check fails
 *        the store reports that the lock is lost; or a renewal     election/step_reply.c
 *        fails, with --on-renew-failure step-down
 *
 * Once we are stepping down, new advice is ignored. SIGTERM, `resign` or the application can still
 * replace the reason, but nothing replaces that of SIGTERM.
 *
 * A sidecar that keeps losing its lease may release the lock instead of leading again
 * (election/unreliable.c). That shows under two names. The election's state has the reason
 * `deadline`, while the history and the log's `stepping-down` warning say `unreliable`.
 *
 * The functions of rules 3 to 9 only decide. Each returns a plan, which act_on() carries out.
 */
#include "members/placement/step_down.h"

#include "members/placement/rank.h"
#include "members/readiness/stuck.h"

/* Applications that stall within this time of each other count as stalling together. */
constexpr int64_t TOGETHER_NS = 2500 * NS_PER_MS;
/* A port that closes after we have led for this long means a crash. */
constexpr int64_t WARMED_UP_NS = 10 * NS_PER_S;
constexpr int64_t UNSTARTED_NS = 15 * NS_PER_S; /* see suitable_from_ns() */
/* Work may fail for this long at first, because most failures are short and the same everywhere. */
constexpr int64_t FIRST_TRY_NS = 12 * NS_PER_S;
/* A broken replica may keep the lease for this long. */
constexpr int64_t NEXT_TRY_NS = 48 * NS_PER_S;
/* We step down this much sooner for a loop that oversleeps. */
constexpr int64_t OVERSLEPT_NS = 2 * NS_PER_S;
constexpr int UNREADY_STEPS_MAX = 8;
/* A member that has not led unready should have taken over within this many of our steps down. */
constexpr int UNTRIED_STEPS = 3;
/* An unready step down counts for this many times the tolerance. */
constexpr int UNREADY_MEMORY = 64;
/* A new leader's predecessor may still look ready for this many ttls. */
constexpr int WARM_UP_TTLS = 3;
/* Once we have been a ready leader for this many ttls, UNREADY_NS applies again. */
constexpr int PROVEN_TTLS = 10;
constexpr int SPREAD_TTLS = 3;
constexpr int REFUSALS_MAX = 12;

/* What one rule has decided for one successor. Each time is BOOTTIME, 0 for now, or NEVER_NS. */
struct plan {
    enum election_reason reason;
    int64_t leave_ns; /* we step down */
    int64_t warn_ns;  /* readings of the shared page become short; see warning_ns() */
    int64_t read_ns;  /* we read the records again, even on a busy store */
};

static const struct plan stay = {.leave_ns = NEVER_NS, .warn_ns = NEVER_NS, .read_ns = NEVER_NS};

static struct plan leave_at(int64_t at_ns, enum election_reason reason) {
    return (struct plan){
        .reason = reason, .leave_ns = at_ns, .warn_ns = NEVER_NS, .read_ns = NEVER_NS};
}

/* --- Rule 3: a transfer ----------------------------------------------------------------------- */

bool step_down_awaits(const struct candidacy *candidacy, const struct member *member,
                      const struct transfer_record *transfer) {
    return member->hash != candidacy->holder && member->record.transfer != transfer->id &&
           rank_competes(candidacy, &member->record, nullptr);
}

/* The target must have seen the request, or it may be dead. Others would race with it, so we wait
 * for them until they are gone or the request is about to expire. A late member may be alive:
 * on a busy store, a handover delays its beat. */
static struct plan transfer_plan(const struct candidacy *candidacy, const struct cell *cell,
                                 const struct member *target) {
    int64_t begin_ns = cell->transfer.begin_ms * NS_PER_MS;
    /* If we could not read for a while, the command may have reported the expiry already. */
    if (candidacy->group->now.boot_ns >= cell->unseen_ns + begin_ns || target->late ||
        target->record.transfer != cell->transfer.id ||
        !rank_competes(candidacy, &target->record, nullptr)) {
        return stay;
    }
    for (size_t i = 0; i < candidacy->group->known; i++) {
        if (step_down_awaits(candidacy, candidacy->group->roster.others[i], &cell->transfer)) {
            return leave_at(cell->unseen_ns + begin_ns - begin_ns / 8, REASON_TRANSFERRED);
        }
    }
    return leave_at(0, REASON_TRANSFERRED);
}

/* --- Our tolerance -------------------------------------------------------------------------------
 *
 * An unready leader normally steps down after 3 s. But suppose that an application is unready for
 * 20 s whenever it begins to lead, because it loads a cache. A and B would hand over for ever. So
 * the tolerance is multiplied by four with each such step down, which `unready_steps` counts:
 *
 *       0 s  A steps down as unready. B leads 2 s later, and turns unready too.
 *       6 s  B steps down, and A leads again 2 s later.
 *      20 s  A has led for 12 s, and steps down.
 *      34 s  So does B.
 *      56 s  A has led for 20 s of the 48 s that it now has, and is ready.
 *     156 s  A has been a ready leader for 100 s*, so its tolerance is 3 s again.
 *
 * The count is also reset if the application has clearly failed, and once our last such step down
 * is 64 times the tolerance ago. Failing work has its own times, and doesn't add to the count.
 *
 * The growing tolerance also ends needless handovers for slow work that isn't announced, but only
 * if the slow pieces are less than 100 s* apart.
 */

static int64_t tolerance_ns(unsigned steps) {
    return UNREADY_NS << (2 * steps);
}

/* Suppose that a third member, C, is ready and hasn't led unready. It may do better than A and B,
 * so A still steps down for it after 3 s. But if C hasn't led after A's fourth step down, it keeps
 * losing the race. A's tolerance then begins to grow for C too. */
static int64_t unready_due_ns(const struct candidacy *candidacy, const struct member *member) {
    const struct group *group = candidacy->group;
    unsigned steps = candidacy->step_down.unready_steps;
    if (!flapping_reported(candidacy, &member->record).led_unready) {
        steps = steps > UNTRIED_STEPS ? steps - UNTRIED_STEPS : 0;
    }
    int64_t due_ns =
        max_i64(group->cause_since_ns, candidacy->leads_since_ns) + tolerance_ns(steps);
    /* Some pods are ready only while they lead. If ours was never ready as a follower, it may need
     * time for that, while our predecessor still looks ready. So we lead for 30 s* before we hand
     * back to it, unless we have already waited 20 s* for it to take the lock (wait_for_work.c). */
    if (member->hash == candidacy->predecessor && !candidacy->step_down.was_ready &&
        !group->readies_alone && !candidacy->wait_for_work.waited_in_vain) {
        due_ns = max_i64(due_ns, candidacy->leads_since_ns + WARM_UP_TTLS * group_ttl_ns(group));
    }
    return due_ns;
}

/* Whether the application is known to be neither slow nor warming up. More tolerance would then
 * only make the next failure cost more. We know that if its work is stuck, or if its port closes
 * after 10 s of leading. We also know it if it has announced work under this grant, and then stops
 * asking or closes its port. */
static bool app_has_failed(const struct candidacy *candidacy) {
    enum member_cause cause = cause_of_app(candidacy->group);
    if (cause == CAUSE_NONE || !cause_is_conclusive(candidacy->group)) {
        return false;
    }
    if (cause == CAUSE_WORK_STUCK) {
        return candidacy->stuck;
    }
    if (candidacy->work.token == candidacy->token) {
        return true;
    }
    return cause == CAUSE_PORT_CLOSED &&
           candidacy->group->port.closed_ns >= candidacy->leads_since_ns + WARMED_UP_NS;
}

static void forget_unready(struct step_down *own) {
    own->left_unready_ns = 0;
    own->left_for = CAUSE_NONE;
    own->unready_steps = 0;
}

void step_down_settle(struct step_down *own, const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    int64_t ready_ns =
        group->now.boot_ns - max_i64(group->cause_since_ns, candidacy->leads_since_ns);
    bool proven = candidacy->we_lead && group->self.cause == CAUSE_NONE &&
                  ready_ns >= PROVEN_TTLS * group_ttl_ns(group);
    int64_t ago_ns = group->now.boot_ns - own->left_unready_ns;
    unsigned steps = own->left_for == CAUSE_WORK_FAILING ? 1 : own->unready_steps;
    if (proven || ago_ns >= UNREADY_MEMORY * tolerance_ns(steps)) {
        forget_unready(own);
    }
}

/* --- Rules 4 to 7: we are unfit --------------------------------------------------------------- */

static bool has_beaten_in_our_grant(const struct candidacy *candidacy,
                                    const struct member *member) {
    return member->alive_ns >= candidacy->leads_since_ns;
}

/* Rule 5. The longer time applies if our last step down was for failing work too, and the member
 * has also stepped down unready. Our step down counts for 13 minutes, or until we have been a ready
 * leader for 100 s*. */
static struct plan failing_work_plan(const struct candidacy *candidacy,
                                     const struct member *member) {
    const struct failing_work *work = &candidacy->failing_work;
    assert(work->fails);
    if (!member->record.asked || member->record.asked_briefly) {
        return stay; /* our work may recover, but a dead application would keep the lease */
    }
    bool both_have_tried = candidacy->step_down.left_for == CAUSE_WORK_FAILING &&
                           flapping_reported(candidacy, &member->record).led_unready;
    int64_t due_ns = work->since_ns + (both_have_tried ? NEXT_TRY_NS : FIRST_TRY_NS);
    /* At any other moment, a piece may have begun that succeeds and has a backlog to clear. */
    bool due = candidacy->answering && candidacy->group->now.boot_ns >= due_ns;
    struct plan plan = leave_at(due ? 0 : NEVER_NS, REASON_UNREADY);
    plan.warn_ns = max_i64(due_ns, work_deadline_ns(candidacy)) - UNREADY_NS;
    return plan;
}

/* Suppose that applications ask only from two timers, a second apart. Each replica is then ready
 * just after its timers have got their no. If we stepped down for it, leadership would always come
 * too late, and the work would never run. So a successor must normally have been asked for a whole
 * --ask-timeout. That is not needed if our port has closed. And an application that has never asked
 * must not keep the lock for the whole of a timeout over 15 s, so a member that has been ready for
 * 15 s is then enough. */
static int64_t suitable_from_ns(const struct group *group, const struct member *member) {
    if (!member->record.asked_briefly || group->self.cause == CAUSE_PORT_CLOSED) {
        return 0;
    }
    bool unstarted = group->activity.last_ns == 0 && group->config.ask_timeout_ns > UNSTARTED_NS;
    return unstarted ? member->same_since_ns + UNSTARTED_NS : NEVER_NS;
}

/* A release must wait until the last reading of the shared page has expired. So for the last 3 s
 * before we step down for a failed application, each reading is valid for only 5 ms. */
static int64_t warning_ns(const struct candidacy *candidacy, int64_t due_ns) {
    if (cause_of_app(candidacy->group) == CAUSE_NONE || !cause_is_conclusive(candidacy->group)) {
        return NEVER_NS;
    }
    due_ns = max_i64(due_ns, work_deadline_ns(candidacy));
    return max_i64(due_ns, candidacy->step_down.next_try_ns) - UNREADY_NS;
}

/* A member can stall and recover between two of our reads. Then only its steadiness shows that.
 * Other faults reset that too, and may go on for ever, so it counts only up to `limit_ns`. */
static int64_t ready_since_ns(const struct candidacy *candidacy, const struct member *member,
                              int64_t limit_ns) {
    int64_t steady_ns = flapping_reported(candidacy, &member->record).ms * NS_PER_MS;
    return max_i64(member->same_since_ns, min_i64(member->record_ns - steady_ns, limit_ns));
}

/* Rule 6. Applications often stall together and recover together, for example with their database.
 * So we stay if all of them stop asking within 2.5 s. The member must have been ready for 3 s, and
 * a fresh read must show that it still is. A recent fault in its record adds up to 3 s. A loop that
 * doesn't return from its sleep holds no yes, and the other loops are due within 1 s of it. So we
 * then wait 2 s less. */
static struct plan failed_app_plan(const struct candidacy *candidacy, const struct member *member) {
    const struct group *group = candidacy->group;
    if (!cause_is_conclusive(group)) {
        return stay;
    }
    int64_t due_ns = unready_due_ns(candidacy, member);
    /* With a long ttl or a slow store, its record is late to show a stall. */
    due_ns = max_i64(due_ns, group->cause_since_ns + TOGETHER_NS + sync_urgent_delay_ns(group));
    if (group->self.cause == CAUSE_NOT_ASKED && activity_goes_by_sleep(group)) {
        due_ns -= OVERSLEPT_NS;
    }
    if (candidacy->stuck) {
        /* Without a `done`, a handover takes about three ttls, so slow work gets time to end. */
        due_ns = max_i64(due_ns, candidacy->leads_since_ns + group_ttl_ns(group));
    }
    due_ns = max_i64(due_ns, ready_since_ns(candidacy, member, due_ns) + UNREADY_NS);
    int64_t suitable_ns = suitable_from_ns(group, member);
    bool fresh = group->roster.read_ns >= due_ns;
    return (struct plan){.reason = REASON_UNREADY,
                         .leave_ns = fresh ? suitable_ns : NEVER_NS,
                         .warn_ns = max_i64(suitable_ns, warning_ns(candidacy, due_ns)),
                         .read_ns = fresh ? NEVER_NS : due_ns};
}

/* Rule 7. */
static struct plan unready_pod_plan(const struct candidacy *candidacy,
                                    const struct member *member) {
    struct plan plan = leave_at(unready_due_ns(candidacy, member), REASON_UNREADY);
    plan.warn_ns = warning_ns(candidacy, plan.leave_ns);
    return plan;
}

/* Rules 4 to 7. The member must be in a better condition than we are. */
static struct plan unfit_plan(const struct candidacy *candidacy, const struct member *member) {
    const struct group *group = candidacy->group;
    enum condition own = rank_condition(candidacy, &group->self);
    bool leaving = own == CONDITION_LEAVING;
    /* Our predecessor may be dead. If it has released the lock, its record would show that. */
    bool alive = member->hash != candidacy->predecessor ||
                 has_beaten_in_our_grant(candidacy, member) ||
                 (!leaving && candidacy->after_release &&
                  group->roster.read_ns >= candidacy->leads_since_ns);
    if (rank_condition(candidacy, &member->record) >= own || !alive) {
        return stay;
    }
    if (leaving) {
        /* The others may be leaving too, so read that first. */
        int64_t since_ns = max_i64(group->cause_since_ns, candidacy->leads_since_ns);
        bool fresh = group->roster.read_ns >= since_ns;
        return leave_at(fresh ? 0 : since_ns + group_grace_ns(group), REASON_LEAVING);
    }
    if (group->self.cause == CAUSE_WORK_FAILING) {
        return failing_work_plan(candidacy, member);
    }
    if (member_cause_is_from_app(group->self.cause)) {
        return failed_app_plan(candidacy, member);
    }
    return unready_pod_plan(candidacy, member);
}

/* --- Rules 8 and 9: --spread and --preempt ---------------------------------------------------- */

/* A third member would win the race if it did not know yet that it has to wait. */
static int64_t time_to_be_known_ns(const struct group *group) {
    return group->known > 1 ? group->self.interval_ms * NS_PER_MS : 0;
}

/* Neither rule is urgent, so they need more proof that the member can work. */
static bool is_proven(const struct candidacy *candidacy, const struct member *member) {
    enum condition own = rank_condition(candidacy, &candidacy->group->self);
    if (own == CONDITION_LEAVING) {
        return false; /* all that are leaving wait equally long, so we might win again */
    }
    struct member_state state;
    bool lacks_app = rank_state(candidacy, &member->record, &state) &&
                     candidacy->state.app == MEMBER_APP_SEEN && state.app == MEMBER_APP_NEVER_SEEN;
    /* Both also apply while our work fails, because a dead application never withdraws that. */
    own = candidacy->group->self.cause == CAUSE_WORK_FAILING ? CONDITION_READY : own;
    return !candidacy->pinned && !lacks_app && has_beaten_in_our_grant(candidacy, member) &&
           rank_condition(candidacy, &member->record) == own;
}

static struct plan share_plan(const struct candidacy *candidacy, const struct member *member) {
    int64_t ttl_ns = group_ttl_ns(candidacy->group);
    int64_t wait_ns = max_i64(SPREAD_TTLS * ttl_ns, time_to_be_known_ns(candidacy->group) + ttl_ns);
    bool applies = candidacy->group->config.spread && candidacy->assigned == member->hash &&
                   is_proven(candidacy, member) && flapping_has_lasted(candidacy, member, wait_ns);
    return applies ? leave_at(candidacy->assigned_ns + wait_ns, REASON_REBALANCED) : stay;
}

static struct plan preempt_plan(const struct candidacy *candidacy, const struct member *member) {
    const struct group *group = candidacy->group;
    int64_t wait_ns = max_i64(group->config.preempt_ns, time_to_be_known_ns(group));
    bool applies = group->config.preempt && member->record.priority > group->self.priority &&
                   member->record.cause == CAUSE_NONE && is_proven(candidacy, member) &&
                   flapping_has_lasted(candidacy, member, wait_ns);
    return applies ? leave_at(member->same_since_ns + wait_ns, REASON_PREEMPTED) : stay;
}

/* --- The decision ----------------------------------------------------------------------------- */

/* Does what is due, and sets the timer for the rest. Returns whether we step down now. */
static bool act_on(struct step_down *own, const struct group *group, struct plan plan,
                   enum election_reason *reason) {
    own->ends_soon |= group_due_or_wake(group, plan.warn_ns);
    if (group_due_or_wake(group, plan.read_ns) && group->roster.exchange == nullptr) {
        sync_read_now(group); /* it risks only a lease that we are about to give up */
    }
    *reason = plan.reason;
    return group_due_or_wake(group, plan.leave_ns);
}

static const struct member *find_successor(struct step_down *own, const struct candidacy *candidacy,
                                           enum election_reason *reason) {
    const struct group *group = candidacy->group;
    const struct cell *cell = candidacy_transfer(candidacy);
    const struct member *target =
        cell != nullptr ? roster_find(&group->roster, record_hash(cell->transfer.target)) : nullptr;
    if (target != nullptr && act_on(own, group, transfer_plan(candidacy, cell, target), reason)) {
        return target;
    }
    for (size_t i = 0; i < group->known; i++) {
        const struct member *member = group->roster.others[i];
        if (member->late || member->declined || !rank_is_above_us(candidacy, member) ||
            !rank_competes(candidacy, &member->record, nullptr)) {
            continue;
        }
        if (act_on(own, group, unfit_plan(candidacy, member), reason) ||
            act_on(own, group, share_plan(candidacy, member), reason) ||
            act_on(own, group, preempt_plan(candidacy, member), reason)) {
            return group_due_or_wake(group, own->next_try_ns) ? member : nullptr;
        }
    }
    return nullptr;
}

static const struct member *advise_leader(struct step_down *own,
                                          const struct candidacy *candidacy) {
    if (app_has_failed(candidacy)) {
        own->unready_steps = 0;
    }
    enum election_reason reason;
    const struct member *successor = find_successor(own, candidacy, &reason);
    if (successor == nullptr || work_defers_step_down(candidacy)) {
        return nullptr;
    }
    own->token = candidacy->token;
    own->reason = reason;
    own->successor = successor->hash;
    own->gave_way = reason != REASON_TRANSFERRED;
    if (reason == REASON_UNREADY) {
        own->left_unready_ns = candidacy->group->now.boot_ns;
        own->left_for = candidacy->group->self.cause;
    } else if (reason == REASON_PREEMPTED || reason == REASON_REBALANCED) {
        forget_unready(own);
        return successor;
    }
    return nullptr;
}

bool step_down_is_paused(const struct candidacy *candidacy) {
    return !candidacy->group->config.guest && !work_defers_step_down(candidacy) &&
           roster_is_paused(&candidacy->group->roster, candidacy->group->self.identity,
                            candidacy->name, candidacy->group->now.real_ns);
}

const struct member *step_down_advise(struct step_down *own, const struct candidacy *candidacy) {
    own->ends_soon = false;
    own->must_release = own->must_release && candidacy->we_hold;
    if (!candidacy->we_hold || own->token == candidacy->token) {
        return nullptr;
    }
    if (own->must_release && !work_defers_step_down(candidacy)) {
        own->token = candidacy->token;
        own->reason = REASON_LEAVING;
        own->successor = 0;
    } else if (candidacy->we_lead && !candidacy->advice.paused) {
        own->was_ready = own->was_ready || candidacy->group->self.cause == CAUSE_NONE;
        return advise_leader(own, candidacy);
    }
    return nullptr;
}

/* --- Events ----------------------------------------------------------------------------------- */

void step_down_before_new_cause(struct step_down *own, const struct candidacy *candidacy) {
    step_down_settle(own, candidacy);
    own->next_try_ns = 0; /* failed preemptions must not keep a leader that has just turned unfit */
}

void step_down_leave(struct step_down *own, const struct candidacy *candidacy) {
    own->must_release = candidacy->we_hold;
}

/* If no better member has taken over, their records are wrong or they cannot reach the lock. We may
 * then lead again. The successor is ignored until its next beat, and we try again after a ttl,
 * doubling each time. */
bool step_down_new_holder(struct step_down *own, const struct candidacy *candidacy, bool acquired) {
    const struct group *group = candidacy->group;
    own->was_ready = own->was_ready && !acquired;
    if (!own->gave_way) {
        return false;
    }
    own->gave_way = false;
    const struct member *holder = roster_find(&group->roster, candidacy->holder);
    bool counts = own->reason == REASON_UNREADY && own->left_for != CAUSE_WORK_FAILING;
    if (counts && holder != nullptr && !flapping_reported(candidacy, &holder->record).led_unready) {
        own->unready_steps = 1;
    } else if (counts && own->unready_steps < UNREADY_STEPS_MAX) {
        own->unready_steps++;
    }
    if (holder != nullptr &&
        (holder->hash == own->successor || rank_is_above_us(candidacy, holder))) {
        own->refusals = 0;
        return false;
    }
    own->next_try_ns = group->now.boot_ns + (group_ttl_ns(group) << own->refusals);
    own->refusals = (unsigned char)min_i64(own->refusals + 1, REFUSALS_MAX);
    return true;
}
