/*
 * Works out what the members' records add to one election's status, findings and metrics. The
 * result is a `struct board_summary`, which members.c copies to the board. candidacy_advise()
 * calls summary_update() last. No advice depends on the result, so it doesn't decide who leads.
 *
 *     field               what it leads to                           comes from
 *     standbys, counted   the number of standbys, and `no-standby`   stands_by()
 *     holder_address      the address to which followers forward     holder_address()
 *     holder_doubt        a guest's warning about the holder         doubt_holder()
 *     holder_report       "leads", or `holder-unconfirmed`           await_report()
 *     holder_not_asked    the notice `holder-not-asked`              has_asked_standby()
 *     apps_stopped        the critical finding `apps-stopped`        summary_apps_have_stopped()
 *
 * The other fields are only passed on, from split_brain.c, work.c, step_down.c and our own cause.
 *
 * Suppose that A leads and B follows, without --ask-timeout, and that both applications have polled
 * for five minutes. With the default ttl of 10 s, B reports this:
 *
 *       0 s  A's application dies. B counts one standby, itself, and does so throughout.
 *     120 s  A is `quiet` (activity.c). Once B has read that, it sets `holder_not_asked`. That is
 *            only a notice, because A's application may be busy with a long piece of work.
 *     300 s  B's application dies too.
 *     420 s  B is `quiet` and `stopped` (poll_pattern.c). No standby is asked any more, which
 *            clears `holder_not_asked`. A follower has no work to be busy with, so B sets
 *            `apps_stopped`.
 *
 * Two things hold for most functions here. Our own record is not among `roster.others`, so it is
 * counted separately. And we may be a "guest", the private sidecar of a command such as
 * `gavel status --store`. A guest doesn't count itself. It hasn't watched the members beat either,
 * so it doesn't count one as a standby if its beat looks overdue (group_doubts()).
 */
#include "members/status/summary.h"

#include "members/placement/rank.h"
#include "members/registry/history_read.h"

#include <string.h>

/* The holder may have restarted with another address, so its record counts only if we have read it
 * since we saw the grant. If it has a twin, we can't tell which of the two holds the lock. */
static const char *holder_address(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    if (candidacy->we_hold) {
        return group->config.address;
    }
    const struct member *member =
        candidacy->lock_taken ? roster_find(&group->roster, candidacy->holder) : nullptr;
    if (member == nullptr || member->twin || group->roster.read_ns < candidacy->seen_ns) {
        return nullptr;
    }
    /* Our own address would make a follower forward to itself. */
    const char *address = member->record.address;
    return address[0] != '\0' && strcmp(address, group->self.address) != 0 ? address : nullptr;
}

/* A standby is ready, competes in this election, and is not the last holder of the lock. */
static bool stands_by(const struct candidacy *candidacy, const struct member_record *record,
                      uint64_t hash) {
    return candidacy->holder != hash && record->cause == CAUSE_NONE &&
           rank_competes(candidacy, record, nullptr);
}

/* The history's entry for the newest grant; NULL: none. */
static const struct leader_record *find_change(const struct candidacy *candidacy) {
    size_t cell = history_find_cell(&candidacy->group->roster, candidacy->name, candidacy->token);
    return cell != CELL_NONE ? &candidacy->group->roster.cells[cell]->leader : nullptr;
}

/* A leader that has lost its lease is probably dead, unless it has beaten since. Its record shows
 * that soonest, but only if its clock isn't behind the new leader's. */
static bool has_dropped_out(const struct candidacy *candidacy, const struct leader_record *change,
                            const struct member *member) {
    return change != nullptr && strcmp(change->previous_holder, member->record.identity) == 0 &&
           history_lease_end(change) != LEASE_RELEASED &&
           history_lease_end(change) != LEASE_UNKNOWN && member->record.beat_ms < change->at_ms &&
           member->alive_ns < candidacy->seen_ns;
}

bool summary_has_dropped_out(const struct group *group, const struct member *member) {
    for (size_t i = 0; i < group->config.election_count; i++) {
        const struct candidacy *candidacy = &group->candidacies[i];
        if (candidacy->holder != member->hash &&
            has_dropped_out(candidacy, find_change(candidacy), member)) {
            return true;
        }
    }
    return false;
}

/* Suppose that we doubt a holder that waits, and read its record just after it has begun to lead.
 * It has a new token by then, which only our next poll shows. If the record confirmed the old
 * token, the wait would vanish from the list of vacancies. */
static bool token_may_be_old(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    return candidacy->summary.shown.holder_report >= REPORT_DOUBTED && !group->config.guest &&
           candidacy->election->last_reply_ns < group->roster.read_ns;
}

/* Only a leader writes its token into the history, and a grant that has waited leads with a new
 * one. If the store has lost that entry, a later record of the holder will do.
 *
 * This causes no exchange. The next one, which is due anyway, just reads the history too. */
static enum holder_report await_report(struct summary *summary, const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    if (!candidacy->lock_taken || candidacy->we_hold ||
        summary->reported_token == candidacy->token) {
        return REPORT_LEADS;
    }
    if (group->roster.read_ns == 0) {
        return REPORT_AWAITED;
    }
    bool home = candidacy->index == group->config.home; /* `leads` is about it */
    const struct member *holder = home ? roster_find(&group->roster, candidacy->holder) : nullptr;
    bool has_later_record =
        holder != nullptr && (group->config.guest || holder->alive_ns >= candidacy->seen_ns);
    int64_t ttl_ns = group_ttl_ns(group);
    /* A leader that finds the store busy writes its entry two ttls late. */
    bool overdue = group->roster.read_all_ns >= candidacy->seen_ns + 3 * ttl_ns;
    /* If other elections have filled the history, the entry may never show up. We then assume that
     * the holder leads, but one that follows a leader we knew may first have to wait. */
    bool knew_leader = summary->reported_token != 0 || candidacy->led_token != 0;
    bool assumed =
        (overdue || !knew_leader) && history_has_forgotten(&group->roster, candidacy->name);
    bool confirms = has_later_record && holder->record.leads && !token_may_be_old(candidacy);
    if (find_change(candidacy) != nullptr || confirms || assumed) {
        summary->reported_token = candidacy->token;
        return REPORT_LEADS;
    }
    if (overdue && !has_later_record) {
        return REPORT_AWAITED; /* a missing entry alone proves nothing */
    }
    sync_read_by(group, NEVER_NS, true);
    bool upset = candidacy->store_upset_ns > max_i64(0, candidacy->seen_ns - ttl_ns / 2);
    return overdue ? REPORT_MISSING : upset ? REPORT_DOUBTED : REPORT_AWAITED;
}

/* A guest has not seen the holder renew, and a lock may stay in the store after its lease. */
static enum holder_doubt doubt_holder(const struct candidacy *candidacy) {
    if (!candidacy->group->config.guest || !candidacy->lock_taken) {
        return HOLDER_NO_DOUBT;
    }
    const struct member *member = roster_find(&candidacy->group->roster, candidacy->holder);
    if (member == nullptr) {
        return HOLDER_UNLISTED;
    }
    return group_doubts(candidacy->group, member) ? HOLDER_SILENT : HOLDER_NO_DOUBT;
}

static bool holder_is_quiet(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    if (candidacy->we_hold) {
        return group->self.quiet;
    }
    const struct member *holder = roster_find(&group->roster, candidacy->holder);
    return group->current && candidacy->lock_taken && holder != nullptr && holder->record.quiet;
}

static bool has_asked_standby(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    for (size_t i = 0; i < group->known; i++) {
        const struct member *member = group->roster.others[i];
        if (member->record.asked && !member->late && !group_doubts(group, member) &&
            stands_by(candidacy, &member->record, member->hash)) {
            return true;
        }
    }
    return !group->config.guest && group->self.asked &&
           stands_by(candidacy, &group->self, group->hash);
}

/* What the members' records say about their applications. */
struct census {
    bool has_timeout; /* we have --ask-timeout, and assume that the others do */
    bool any_asked;   /* an application keeps asking, which rules out the finding */
    bool any_stopped; /* one has polled and stopped, and isn't just busy */
    bool holder_idle; /* the holder is unready, or its application doesn't ask steadily */
};

static void count_member(struct census *census, const struct member_record *record, bool holds) {
    bool unready = member_cause_condition(record->cause) == CONDITION_UNREADY;
    census->any_asked |= poll_pattern_keeps_asking(record);
    if (holds) {
        census->holder_idle = record->quiet || record->asked_briefly || record->stopped || unready;
    }
    /* Unless an option watches it, the holder's application may just be busy. */
    if (!holds || unready || census->has_timeout) {
        census->any_stopped |= record->stopped;
    }
}

bool summary_apps_have_stopped(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    /* During a handover, no record is the holder's. `holder_idle` then keeps the last result, so
     * a handover can't begin the finding. But it can end the finding. The former holder may have
     * the only application that has stopped, and the others ignore a member that sits out. */
    struct census census = {.has_timeout = group->config.ask_timeout_ns > 0,
                            .holder_idle = candidacy->summary.shown.apps_stopped};
    if (!group->config.guest) {
        count_member(&census, &group->self, candidacy->we_hold);
    }
    for (size_t i = 0; i < group->known && !census.any_asked; i++) {
        const struct member *member = group->roster.others[i];
        if (rank_competes(candidacy, &member->record, nullptr)) {
            count_member(&census, &member->record,
                         candidacy->lock_taken && member->hash == candidacy->holder);
        }
    }
    return census.holder_idle && census.any_stopped && !census.any_asked;
}

void summary_update(struct summary *summary, const struct candidacy *candidacy, const char *other) {
    const struct group *group = candidacy->group;
    const struct leader_record *change = find_change(candidacy);
    unsigned standbys = !group->config.guest && stands_by(candidacy, &group->self, group->hash);
    for (size_t i = 0; i < group->known; i++) {
        const struct member *member = group->roster.others[i];
        standbys += !group_doubts(group, member) && !has_dropped_out(candidacy, change, member) &&
                    stands_by(candidacy, &member->record, member->hash);
    }
    enum holder_doubt doubt = doubt_holder(candidacy);
    /* Suppose that a guest finds the lock taken, but no member's record at all. The replicas may
     * keep their records under another election's name (--members). So the number of standbys is
     * unknown, and we must not report that there are none. */
    bool elsewhere = doubt == HOLDER_UNLISTED && group->known == 0;
    int64_t report_ns = candidacy->lock_taken ? candidacy->seen_ns : group->now.boot_ns;
    bool not_asked = holder_is_quiet(candidacy) && has_asked_standby(candidacy);
    summary->shown = (struct board_summary){.holder_address = holder_address(candidacy),
                                            .second_leader = other,
                                            .work_until_ns = work_deadline_ns(candidacy),
                                            .ends_soon = candidacy->step_down.ends_soon,
                                            .work_not_ended = work_is_not_ended(candidacy),
                                            .work_overran = candidacy->work.overran,
                                            .holder_doubt = doubt,
                                            .holder_report = await_report(summary, candidacy),
                                            .report_ns = report_ns,
                                            .holder_not_asked = not_asked,
                                            .apps_stopped = summary_apps_have_stopped(candidacy),
                                            .condition = member_cause_condition(group->self.cause),
                                            .counted = group->current && !elsewhere,
                                            .standbys = (uint8_t)standbys};
}
