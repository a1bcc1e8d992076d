/*
 * For how many graces we leave a free lock to other members. election/acquire_delay.c does the
 * waiting.
 *
 * If all replicas tried at once, any of them could win. So each one counts the ranks above its own,
 * in its own copy of the records, and waits one grace for each, or two at most. Suppose that A has
 * led, and that B, C and D have the priorities 2, 1 and 1. A doesn't count, since it may be dead. B
 * waits no grace, and C and D one each. So B wins, and if B is dead too, that costs only one grace.
 *
 * A grace is a tenth of the ttl, so 1 s by default, plus the poll interval where followers poll.
 * That interval is 250 ms on PostgreSQL, 1 s on the local store, and a third of the ttl on etcd or
 * Kubernetes with more than 32 elections. The graces begin with the reply that shows the lock free,
 * so a stall of the store before that doesn't use them up.
 *
 * These cases change the count:
 *
 *     an open transfer             its target waits no grace, and all others wait two
 *     a reason to doubt a member   it counts as unready; see condition_in_race()
 *     we are unready               we wait at least one grace, even with --members off
 *     we are leaving               we wait two, also with --members off
 *     a tie at the top rank        we wait one grace if the rival is asked, while our application
 *                                  may be starting or dead; see app_is_in_doubt()
 *
 * An unready replica may still lead if no replica is ready, because some applications become ready
 * only by leading. wait_for_work.c adds a longer wait for a replica that would lead and do nothing.
 */
#include "members/placement/race.h"

#include "members/placement/rank.h"

/* A new member's record may take this long to show that it is asked. */
constexpr int64_t FIRST_ASKS_NS = 3 * NS_PER_S;
/* After this many ttls without leading, any member may do better than we. */
constexpr int NEEDED_TTLS = 2;

/* An unready member's application doesn't count. If that member won, it would only step down again
 * for a ready one. */
static bool is_ready_with_app(const struct member_record *record, struct member_state state) {
    return record->cause == CAUSE_NONE && state.app == MEMBER_APP_SEEN;
}

static bool led_unready(const struct candidacy *candidacy, const struct member_record *record) {
    return record == &candidacy->group->self ? candidacy->step_down.left_unready_ns != 0
                                             : flapping_reported(candidacy, record).led_unready;
}

/* What the ready members in a race have to offer. */
struct field {
    bool attached; /* an application */
    bool untried;  /* one has not led unready, unlike the last holder */
};

static void add_to_field(const struct candidacy *candidacy, struct field *field,
                         const struct member_record *record, struct member_state state) {
    field->attached = field->attached || is_ready_with_app(record, state);
    field->untried = field->untried || (record->cause == CAUSE_NONE && state.out == SIT_OUT_NONE &&
                                        !led_unready(candidacy, record) &&
                                        (record->asked || !candidacy->failing_work.holder_fails));
}

/*
 * A member that says it is ready still counts as unready, whatever its priority, in three cases:
 *
 *  - It has never had an attached application, and another ready member has.
 *  - It has recently stepped down unready, and another ready member hasn't. This applies after a
 *    holder that has done so too, or whose work fails. Two failing replicas could otherwise take
 *    turns, while a healthy one with a lower priority never gets to lead.
 *  - The holder's work fails, and the member's application doesn't even ask.
 */
static enum condition condition_in_race(const struct candidacy *candidacy,
                                        const struct member_record *record,
                                        struct member_state state, struct field field) {
    bool waits = (field.attached && state.app == MEMBER_APP_NEVER_SEEN) ||
                 (field.untried && led_unready(candidacy, record)) ||
                 (candidacy->failing_work.holder_fails && !record->asked);
    return record->cause == CAUSE_NONE && waits ? CONDITION_UNREADY
                                                : rank_condition(candidacy, record);
}

/* Whether its application may be starting or dead. */
static bool app_is_in_doubt(const struct member_record *record, struct member_state state) {
    return !record->asked && state.app == MEMBER_APP_NEVER_SEEN;
}

/* One for each rank above ours; the last holder doesn't count. So wrong records delay a takeover by
 * GRACES_MAX at most. An unready replica waits one even if it knows nobody, a leaving one all. */
static unsigned char count_graces(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    const struct member *rivals[MEMBERS_MAX];
    struct member_state states[MEMBERS_MAX];
    size_t count = 0;
    struct field field = {.attached = false};
    add_to_field(candidacy, &field, &group->self, candidacy->state);
    for (size_t i = 0; i < group->known; i++) {
        const struct member *member = group->roster.others[i];
        if (member->hash != candidacy->holder && !member->declined &&
            rank_competes(candidacy, &member->record, &states[count])) {
            add_to_field(candidacy, &field, &member->record, states[count]);
            rivals[count++] = member;
        }
    }
    const struct member *holder = roster_find(&group->roster, candidacy->holder);
    field.untried =
        field.untried && holder != nullptr &&
        (candidacy->failing_work.holder_fails || led_unready(candidacy, &holder->record));
    enum condition own = condition_in_race(candidacy, &group->self, candidacy->state, field);
    int64_t own_rank = rank_of(candidacy, &group->self, group->hash, own);
    int64_t highest = own_rank;
    unsigned above = 0;
    bool ready_above = false;
    bool asked_equal = false;
    for (size_t i = 0; i < count; i++) {
        enum condition condition =
            condition_in_race(candidacy, &rivals[i]->record, states[i], field);
        int64_t rank = rank_of(candidacy, &rivals[i]->record, rivals[i]->hash, condition);
        if (rank > own_rank) {
            above += rank != highest; /* exact only up to two, which is all that counts */
            highest = max_i64(highest, rank);
            ready_above = ready_above || condition == CONDITION_READY;
        } else if (rank == own_rank && rivals[i]->record.asked && !rivals[i]->late) {
            asked_equal = true;
        }
    }
    /* There may be better replicas that we do not know. */
    above += own == CONDITION_LEAVING ? GRACES_MAX : own == CONDITION_UNREADY && !ready_above;
    /* A rival whose application asks wins a tie. */
    if (above == 0 && asked_equal && app_is_in_doubt(&group->self, candidacy->state)) {
        return 1;
    }
    return (unsigned char)(above < GRACES_MAX ? above : GRACES_MAX);
}

/* Redlock shows a new holder's name before its token, so the request may still look open. */
static bool target_has_had_its_turn(const struct candidacy *candidacy,
                                    const struct transfer_record *transfer) {
    return candidacy->holder == record_hash(transfer->target) &&
           candidacy->token == transfer->token;
}

bool race_is_alone(const struct candidacy *candidacy) {
    for (size_t i = 0; i < candidacy->group->known; i++) {
        if (rank_competes(candidacy, &candidacy->group->roster.others[i]->record, nullptr)) {
            return false;
        }
    }
    return candidacy->group->current;
}

/* Whether the member is as likely to get work done as we are. */
static bool could_replace_us(const struct candidacy *candidacy, const struct member *member) {
    const struct member_record *record = &member->record;
    struct member_state state;
    if (!rank_competes(candidacy, record, &state)) {
        return false;
    }
    bool is_new = candidacy->group->roster.read_ns < member->first_seen_ns + FIRST_ASKS_NS;
    if (candidacy->group->self.asked && app_is_in_doubt(record, state) && !is_new) {
        return false;
    }
    if (!candidacy->group->readies_alone && record->cause == CAUSE_POD_NOT_READY) {
        return true; /* our pods may become ready only by leading */
    }
    return rank_condition(candidacy, record) <= rank_condition(candidacy, &candidacy->group->self);
}

/* A replica that keeps losing its lease normally goes last. It keeps its place if a takeover would
 * cut into announced work, or go to a member that can't work. The records may be wrong, and we may
 * never get to lead again, so both only count for a while after we have led. */
bool race_is_needed(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    int64_t now_ns = group->now.boot_ns;
    bool led_recently = candidacy->led_until_ns != 0 &&
                        now_ns - candidacy->led_until_ns < NEEDED_TTLS * group_ttl_ns(group);
    if (!candidacy->we_lead && !led_recently) {
        return false;
    }
    if (now_ns < work_deadline_ns(candidacy)) {
        return true;
    }
    if (!group->current || candidacy->holder != group->hash) {
        return false;
    }
    for (size_t i = 0; i < group->known; i++) {
        if (could_replace_us(candidacy, group->roster.others[i])) {
            return false;
        }
    }
    return true;
}

unsigned char race_graces(const struct candidacy *candidacy) {
    const struct cell *cell = candidacy_transfer(candidacy);
    if (cell == nullptr || target_has_had_its_turn(candidacy, &cell->transfer)) {
        return count_graces(candidacy);
    }
    group_wake_at(candidacy->group, cell->changed_ns + cell->transfer.end_ms * NS_PER_MS);
    return record_hash(cell->transfer.target) == candidacy->group->hash ? 0 : GRACES_MAX;
}
