#include "members/rank.h"

#include "base/memory.h"
#include "base/minmax.h"
#include "members/spread.h"
#include "members/steady.h"

#include <stdlib.h>
#include <string.h>

#define UNREADY_NS (3 * NS_PER_S)
#define UNREADY_STEPS_MAX 8
#define UNTRIED_STEPS 3   /* in which a member that has not led unready should have taken over */
#define UNREADY_MEMORY 64 /* times our patience: for so long, stepping down unready counts */
#define WARM_UP_TTLS 3    /* in which a new leader's predecessor may still look ready */
#define PROVEN_TTLS 10    /* of leading ready, after which UNREADY_NS applies again */
#define SPREAD_TTLS 3
#define REFUSALS_MAX 12

/* --- Ranks ---------------------------------------------------------------------------------------
 *
 * A rank is a number, higher first. From the top, its digits are the condition, whether --spread
 * assigns the election to the member, and the priority.
 */
#define PRIORITY_SPAN (2 * (int64_t)PRIORITY_MAX + 1)
#define CONDITION_SPAN (2 * PRIORITY_SPAN)

static int64_t rank_of(const struct seat *seat, const struct member_record *record, uint64_t hash,
                       enum condition condition) {
    return (CONDITION_OUT - (int64_t)condition) * CONDITION_SPAN +
           (seat->assigned == hash ? PRIORITY_SPAN : 0) + record->priority + PRIORITY_MAX;
}

static enum condition condition_of(const struct member_record *record) {
    return member_cause_condition(record->cause);
}

static bool outranks_us(const struct group *group, const struct seat *seat,
                        const struct member *member) {
    return rank_of(seat, &member->record, member->hash, condition_of(&member->record)) >
           rank_of(seat, &group->self, group->hash, condition_of(&group->self));
}

bool rank_reported_state(const struct group *group, const struct seat *seat,
                         const struct member_record *record, struct member_state *state) {
    if (record == &group->self) {
        *state = seat->state;
        return true;
    }
    bool takes_part =
        record->elections == group->self.elections || seat == &group->seats[group->config.home];
    *state = record->usual;
    for (size_t i = 0; i < record->part_count; i++) {
        if (record->parts[i].election == (uint32_t)seat->hash) {
            *state = record->parts[i].state;
            takes_part = true;
        }
    }
    return takes_part;
}

bool rank_state(const struct group *group, const struct seat *seat,
                const struct member_record *record, struct member_state *state) {
    bool takes_part = rank_reported_state(group, seat, record, state);
    if (roster_is_paused(&group->roster, record->identity, seat_name(group, seat),
                         group->now.real_ns)) {
        state->out = SIT_OUT_PAUSED;
    }
    return takes_part;
}

static bool competes(const struct group *group, const struct seat *seat,
                     const struct member *member, struct member_state *state) {
    return rank_state(group, seat, &member->record, state) && state->out == SIT_OUT_NONE;
}

/* --- Transfers -------------------------------------------------------------------------------- */

const struct cell *rank_transfer(const struct group *group, const struct seat *seat) {
    const struct cell *cell = roster_valid(&group->roster, CELL_TRANSFER);
    if (cell == NULL || seat != &group->seats[group->transfer_election] || cell->transfer.done ||
        seat->token > cell->transfer.token) {
        return NULL;
    }
    return group->now.boot_ns < cell->changed_ns + cell->transfer.end_ms * NS_PER_MS ? cell : NULL;
}

bool rank_awaits(const struct group *group, const struct seat *seat, const struct member *member,
                 const struct transfer_record *transfer) {
    struct member_state state;
    return member->hash != seat->holder && member->record.transfer != transfer->id &&
           competes(group, seat, member, &state);
}

/* The target must have seen the request, or it may be dead. Others would race with it, so we wait
 * for them until they are gone or the request is about to expire. A late member may be alive:
 * one slow request delays its beat. */
static const struct member *transfer_successor(struct group *group, const struct seat *seat) {
    const struct cell *cell = rank_transfer(group, seat);
    /* If we could not read for a while, the command may have reported the expiry already. */
    if (cell == NULL ||
        group->now.boot_ns >= cell->unseen_ns + cell->transfer.begin_ms * NS_PER_MS) {
        return NULL;
    }
    struct member_state state;
    const struct member *target = roster_find(&group->roster, record_hash(cell->transfer.target));
    if (target == NULL || target->late || target->record.transfer != cell->transfer.id ||
        !competes(group, seat, target, &state)) {
        return NULL;
    }
    int64_t begin_ns = cell->transfer.begin_ms * NS_PER_MS;
    int64_t known_ns = 0;
    for (size_t i = 0; i < group->known; i++) {
        if (rank_awaits(group, seat, group->roster.others[i], &cell->transfer)) {
            known_ns = cell->unseen_ns + begin_ns - begin_ns / 8;
        }
    }
    return group_reached(group, known_ns) ? target : NULL;
}

/* --- Taking a free lock ----------------------------------------------------------------------- */

/* An unready one would win only to step down for the member that it has beaten. */
static bool is_ready_with_app(const struct member_record *record, struct member_state state) {
    return record->cause == CAUSE_NONE && state.app == MEMBER_APP_SEEN;
}

static bool led_unready(const struct group *group, const struct seat *seat,
                        const struct member_record *record) {
    return record == &group->self ? seat->left_unready_ns != 0
                                  : steady_reported(seat, record).led_unready;
}

/* What the ready members in a race have to offer. */
struct field {
    bool attached; /* an application */
    bool untried;  /* one has not led unready, unlike the last holder */
};

static void add_to_field(const struct group *group, const struct seat *seat, struct field *field,
                         const struct member_record *record, struct member_state state) {
    field->attached = field->attached || is_ready_with_app(record, state);
    field->untried = field->untried || (record->cause == CAUSE_NONE && state.out == SIT_OUT_NONE &&
                                        !led_unready(group, seat, record));
}

/* Two replicas that keep turning unready would otherwise take turns beside a healthy one. */
static enum condition condition_in_race(const struct group *group, const struct seat *seat,
                                        const struct member_record *record,
                                        struct member_state state, struct field field) {
    bool waits = (field.attached && state.app == MEMBER_APP_NEVER_SEEN) ||
                 (field.untried && led_unready(group, seat, record));
    return record->cause == CAUSE_NONE && waits ? CONDITION_UNREADY : condition_of(record);
}

/* One for each rank above ours; the last holder doesn't count. So wrong records delay a takeover by
 * GRACES_MAX at most. An unready replica waits one even if it knows nobody, a leaving one all. */
static unsigned char count_graces(const struct group *group, const struct seat *seat) {
    const struct member *rivals[MEMBERS_MAX];
    struct member_state states[MEMBERS_MAX];
    size_t count = 0;
    struct field field = {.attached = false};
    add_to_field(group, seat, &field, &group->self, seat->state);
    for (size_t i = 0; i < group->known; i++) {
        const struct member *member = group->roster.others[i];
        if (member->hash != seat->holder && !member->declined &&
            competes(group, seat, member, &states[count])) {
            add_to_field(group, seat, &field, &member->record, states[count]);
            rivals[count++] = member;
        }
    }
    const struct member *holder = roster_find(&group->roster, seat->holder);
    field.untried = field.untried && holder != NULL && led_unready(group, seat, &holder->record);
    enum condition own = condition_in_race(group, seat, &group->self, seat->state, field);
    int64_t own_rank = rank_of(seat, &group->self, group->hash, own);
    int64_t highest = own_rank;
    unsigned above = 0;
    bool ready_above = false;
    for (size_t i = 0; i < count; i++) {
        enum condition condition =
            condition_in_race(group, seat, &rivals[i]->record, states[i], field);
        int64_t rank = rank_of(seat, &rivals[i]->record, rivals[i]->hash, condition);
        if (rank > own_rank) {
            above += rank != highest;
            highest = max_i64(highest, rank);
            ready_above = ready_above || condition == CONDITION_READY;
        }
    }
    /* There may be better replicas that we do not know. */
    above += own == CONDITION_LEAVING ? GRACES_MAX : own == CONDITION_UNREADY && !ready_above;
    return (unsigned char)(above < GRACES_MAX ? above : GRACES_MAX);
}

/* Redlock shows a new holder's name before its token, so the request may still look open. */
static bool target_has_had_its_turn(const struct seat *seat,
                                    const struct transfer_record *transfer) {
    return seat->holder == record_hash(transfer->target) && seat->token == transfer->token;
}

static unsigned char graces_for(struct group *group, const struct seat *seat) {
    const struct cell *cell = rank_transfer(group, seat);
    if (cell == NULL || target_has_had_its_turn(seat, &cell->transfer)) {
        return count_graces(group, seat);
    }
    group_wake_at(group, cell->changed_ns + cell->transfer.end_ms * NS_PER_MS);
    return record_hash(cell->transfer.target) == group->hash ? 0 : GRACES_MAX;
}

/* --- Stepping down ---------------------------------------------------------------------------- */

static bool has_beaten_in_our_grant(const struct seat *seat, const struct member *member) {
    return member->alive_ns >= seat->leads_since_ns;
}

static int64_t patience_ns(unsigned steps) {
    return UNREADY_NS << (2 * steps);
}

/* A sidecar of 0.3.0 doesn't report it. */
static bool may_have_led_unready(const struct seat *seat, const struct member *member) {
    return !member->record.has_steadiness || steady_reported(seat, &member->record).led_unready;
}

/* Some applications are unready for a while whenever they begin to lead. That shows when our
 * successors turn unready too. Only then do we wait longer, and not for a member that has yet to
 * lead, unless it keeps losing the race. */
static int64_t unready_due_ns(const struct group *group, const struct seat *seat,
                              const struct member *member) {
    unsigned steps = seat->unready_steps;
    if (!may_have_led_unready(seat, member)) {
        steps = steps > UNTRIED_STEPS ? steps - UNTRIED_STEPS : 0;
    }
    int64_t due_ns = max_i64(group->cause_since_ns, seat->leads_since_ns) + patience_ns(steps);
    /* Other applications become ready only by leading. */
    if (member->hash == seat->predecessor && !seat->was_ready && !group->readies_alone) {
        due_ns = max_i64(due_ns, seat->leads_since_ns + WARM_UP_TTLS * group_ttl_ns(group));
    }
    return due_ns;
}

static bool replaces_unfit(struct group *group, const struct seat *seat,
                           const struct member *member) {
    bool leaving = condition_of(&group->self) == CONDITION_LEAVING;
    /* Our predecessor may be dead. If it has released the lock, its record would show that. */
    bool alive = member->hash != seat->predecessor || has_beaten_in_our_grant(seat, member) ||
                 (!leaving && seat->after_release && group->roster.read_ns >= seat->leads_since_ns);
    if (condition_of(&member->record) >= condition_of(&group->self) || !alive) {
        return false;
    }
    if (leaving) {
        /* The others may be leaving too, so read that first. */
        int64_t since_ns = max_i64(group->cause_since_ns, seat->leads_since_ns);
        return group->roster.read_ns >= since_ns ||
               group_reached(group, since_ns + group_grace_ns(group));
    }
    return group_reached(group, unready_due_ns(group, seat, member));
}

/* A third member would win the race if it did not know yet that it has to wait. */
static int64_t time_to_be_known_ns(const struct group *group) {
    return group->known > 1 ? group->self.interval_ms * NS_PER_MS : 0;
}

static bool preempts(struct group *group, const struct seat *seat, const struct member *member) {
    if (!group->config.preempt || member->record.priority <= group->self.priority ||
        member->record.cause != CAUSE_NONE) {
        return false;
    }
    int64_t wait_ns = max_i64(group->config.preempt_ns, time_to_be_known_ns(group));
    return group_reached(group, member->same_since_ns + wait_ns) &&
           steady_has_lasted(group, seat, member, wait_ns);
}

static bool is_due_share(struct group *group, const struct seat *seat,
                         const struct member *member) {
    int64_t ttl_ns = group_ttl_ns(group);
    int64_t wait_ns = max_i64(SPREAD_TTLS * ttl_ns, time_to_be_known_ns(group) + ttl_ns);
    return group->config.spread && seat->assigned == member->hash &&
           group_reached(group, seat->assigned_ns + wait_ns) &&
           steady_has_lasted(group, seat, member, wait_ns);
}

/* Whether we step down for a member that outranks us, and why. */
static bool gives_way(struct group *group, const struct seat *seat, const struct member *member,
                      struct member_state state, enum election_reason *reason) {
    if (replaces_unfit(group, seat, member)) {
        *reason = condition_of(&group->self) == CONDITION_LEAVING ? REASON_LEAVING : REASON_UNREADY;
        return true;
    }
    if (condition_of(&group->self) == CONDITION_LEAVING) {
        return false; /* all that are leaving wait equally long, so we might win again */
    }
    /* The other reasons are not urgent, so they need more proof that the member can work. */
    bool lacks_app = seat->state.app == MEMBER_APP_SEEN && state.app == MEMBER_APP_NEVER_SEEN;
    if (seat->pinned || lacks_app || !has_beaten_in_our_grant(seat, member) ||
        condition_of(&member->record) != condition_of(&group->self)) {
        return false;
    }
    bool share = is_due_share(group, seat, member);
    *reason = share ? REASON_REBALANCED : REASON_PREEMPTED;
    return share || preempts(group, seat, member);
}

static const struct member *better_successor(struct group *group, const struct seat *seat,
                                             enum election_reason *reason) {
    for (size_t i = 0; i < group->known; i++) {
        const struct member *member = group->roster.others[i];
        struct member_state state;
        if (!member->late && !member->declined && outranks_us(group, seat, member) &&
            competes(group, seat, member, &state) &&
            gives_way(group, seat, member, state, reason)) {
            return group_reached(group, seat->next_try_ns) ? member : NULL;
        }
    }
    return NULL;
}

static void forget_unready(struct seat *seat) {
    seat->left_unready_ns = 0;
    seat->unready_steps = 0;
}

static void advise_leader(struct group *group, struct seat *seat, struct election_advice *advice) {
    enum election_reason reason = REASON_TRANSFERRED;
    const struct member *successor = transfer_successor(group, seat);
    if (successor == NULL) {
        successor = better_successor(group, seat, &reason);
    }
    if (successor == NULL) {
        return;
    }
    advice->step_down_token = seat->token;
    advice->reason = reason;
    seat->successor = successor->hash;
    seat->gave_way = reason != REASON_TRANSFERRED;
    if (reason == REASON_UNREADY) {
        seat->left_unready_ns = group->now.boot_ns;
    } else if (reason == REASON_PREEMPTED || reason == REASON_REBALANCED) {
        steady_hand_over(seat, successor);
        forget_unready(seat);
    }
}

void rank_advise(struct group *group, struct seat *seat, struct election_advice *advice) {
    rank_settle(group, seat);
    advice->graces = graces_for(group, seat);
    if (!seat->holds || advice->step_down_token == seat->token) {
        return;
    }
    if (seat->must_release) {
        advice->step_down_token = seat->token;
        advice->reason = REASON_LEAVING;
        seat->successor = 0;
    } else if (seat->leads && !advice->paused) {
        seat->was_ready = seat->was_ready || group->self.cause == CAUSE_NONE;
        advise_leader(group, seat, advice);
    }
}

void rank_settle(struct group *group, struct seat *seat) {
    int64_t ready_ns = group->now.boot_ns - max_i64(group->cause_since_ns, seat->leads_since_ns);
    bool proven = seat->leads && group->self.cause == CAUSE_NONE &&
                  ready_ns >= PROVEN_TTLS * group_ttl_ns(group);
    int64_t ago_ns = group->now.boot_ns - seat->left_unready_ns;
    if (proven || ago_ns >= UNREADY_MEMORY * patience_ns(seat->unready_steps)) {
        forget_unready(seat);
    }
}

/* If no better member has taken over, their records are wrong or they cannot reach the lock. The
 * successor is then ignored until its next beat. We try again after a ttl, doubling each time. */
void rank_new_holder(struct group *group, struct seat *seat) {
    if (!seat->gave_way) {
        return;
    }
    seat->gave_way = false;
    const struct member *holder = roster_find(&group->roster, seat->holder);
    if (seat->advice.reason == REASON_UNREADY && holder != NULL &&
        !may_have_led_unready(seat, holder)) {
        seat->unready_steps = 1;
    } else if (seat->advice.reason == REASON_UNREADY && seat->unready_steps < UNREADY_STEPS_MAX) {
        seat->unready_steps++;
    }
    if (holder != NULL && (holder->hash == seat->successor || outranks_us(group, seat, holder))) {
        seat->refusals = 0;
        return;
    }
    for (size_t i = 0; i < group->roster.other_count; i++) {
        struct member *member = group->roster.others[i];
        member->declined = member->declined || member->hash == seat->successor;
    }
    seat->next_try_ns = group->now.boot_ns + (group_ttl_ns(group) << seat->refusals);
    if (seat->refusals < REFUSALS_MAX) {
        seat->refusals++;
    }
}

/* --- --spread --------------------------------------------------------------------------------- */

/* The best of the members that compete in most elections, and all those that don't. */
struct sharers {
    uint64_t hashes[MEMBERS_MAX + 1];
    size_t count;
    int64_t rank;
    const struct member_record *claimants[MEMBERS_MAX + 1];
    size_t claimant_count;
    uint64_t claims; /* a digest */
};

static int64_t sharer_rank(const struct member_record *record) {
    static const struct seat unassigned;
    return rank_of(&unassigned, record, 1, condition_of(record));
}

/* A sidecar of 0.3.0 knows no claims. It would hand an election that it gets straight back. */
static void add_claimant(struct sharers *sharers, const struct member_record *record,
                         uint64_t hash) {
    if (!record->has_steadiness) {
        return;
    }
    sharers->claimants[sharers->claimant_count++] = record;
    for (size_t i = 0; i < record->part_count; i++) {
        if (record->parts[i].state.out == SIT_OUT_NONE) {
            sharers->claims += record_mix(record_mix(hash + (uint64_t)sharer_rank(record)) ^
                                          record->parts[i].election);
        }
    }
}

static void add_sharer(const struct group *group, struct sharers *sharers,
                       const struct member_record *record, uint64_t hash) {
    if (!record->spread || record->elections != group->self.elections) {
        return;
    }
    if (record->usual.out != SIT_OUT_NONE) {
        add_claimant(sharers, record, hash);
        return;
    }
    int64_t rank = sharer_rank(record);
    if (rank > sharers->rank) {
        sharers->rank = rank;
        sharers->count = 0;
    }
    if (rank == sharers->rank) {
        sharers->hashes[sharers->count++] = hash;
    }
}

static void grant_claims(const struct group *group, const struct sharers *sharers,
                         const uint64_t *elections, uint64_t *owners) {
    size_t count = 0, max = sharers->claimant_count * MEMBER_PARTS_MAX;
    struct spread_claim *claims = memory_zeroed(max, sizeof *claims);
    for (size_t i = 0; i < sharers->claimant_count; i++) {
        const struct member_record *record = sharers->claimants[i];
        for (size_t j = 0; j < group->config.election_count && count < max; j++) {
            struct member_state state;
            if (rank_reported_state(group, &group->seats[j], record, &state) &&
                state.out == SIT_OUT_NONE) {
                claims[count++] =
                    (struct spread_claim){j, record_hash(record->identity), sharer_rank(record)};
            }
        }
    }
    spread_grant_claims(elections, group->config.election_count, claims, count, sharers->rank,
                        owners);
    free(claims);
}

/* `anew`: the wait starts again for all elections, not only for those that get another owner. */
static void assign(struct group *group, const struct sharers *sharers, bool anew) {
    size_t count = group->config.election_count;
    uint64_t *elections = memory_zeroed(2 * count, sizeof *elections), *owners = elections + count;
    for (size_t i = 0; i < count; i++) {
        elections[i] = group->seats[i].hash;
    }
    if (sharers->count > 0) {
        spread_assign(elections, count, sharers->hashes, sharers->count, owners);
    }
    if (sharers->claims != 0) {
        grant_claims(group, sharers, elections, owners);
    }
    for (size_t i = 0; i < count; i++) {
        if (anew || group->seats[i].assigned != owners[i]) {
            group->seats[i].assigned_ns = group->now.boot_ns;
        }
        group->seats[i].assigned = owners[i];
    }
    free(elections);
}

void rank_spread(struct group *group) {
    struct sharers sharers = {.count = 0};
    if (group->beat.cell != CELL_NONE && group->known > 0) {
        /* All must go by the same claims, so ours are those in the store. */
        const struct member_record *stored = &group->roster.cells[group->beat.cell]->member.record;
        add_sharer(group, &sharers, group->self.usual.out == SIT_OUT_NONE ? &group->self : stored,
                   group->hash);
    }
    for (size_t i = 0; i < group->known; i++) {
        const struct member *member = group->roster.others[i];
        add_sharer(group, &sharers, &member->record, member->hash);
    }
    uint64_t digest = 0;
    for (size_t i = 0; i < sharers.count; i++) {
        digest += sharers.hashes[i];
    }
    uint64_t claims = sharers.claims != 0 ? sharers.claims + (uint64_t)sharers.rank : 0;
    if (digest != group->sharers || claims != group->claims) {
        assign(group, &sharers, digest != group->sharers);
    }
    group->sharers = digest;
    group->claims = claims;
}
