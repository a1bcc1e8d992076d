#include "members/readiness/stuck.h"

bool stuck_owes_done(const struct candidacy *candidacy) {
    return candidacy->election != nullptr && candidacy->election->app.unanswered != 0 &&
           candidacy->group->now.boot_ns >= work_deadline_ns(candidacy);
}

/* A revoke may leave no time at all, so the application gets one grace to answer it. */
bool stuck_is_overdue(const struct candidacy *candidacy) {
    if (candidacy->election == nullptr || candidacy->election->app.unanswered == 0) {
        return false;
    }
    int64_t due_ns = candidacy->election->app.answer_by_ns + group_grace_ns(candidacy->group);
    return group_due_or_wake(candidacy->group, max_i64(due_ns, work_deadline_ns(candidacy)));
}

/* A record doesn't say which election's work is stuck. If we are unready for another cause, a
 * member that may be able to work in this one is the better choice. */
bool stuck_counts(const struct candidacy *candidacy, const struct member_record *record) {
    assert(member_cause_is_from_work(record->cause));
    if (record == &candidacy->group->self) {
        return record->cause == CAUSE_WORK_STUCK ? candidacy->stuck : candidacy->failing_work.fails;
    }
    bool has_only_this_election = record->elections == candidacy->hash;
    return has_only_this_election || candidacy->group->self.cause == CAUSE_NONE ||
           member_cause_is_from_work(candidacy->group->self.cause);
}
