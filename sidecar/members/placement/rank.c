#include "members/placement/rank.h"

#include "members/readiness/stuck.h"

constexpr int64_t PRIORITY_SPAN = 2 * (int64_t)PRIORITY_MAX + 1;
constexpr int64_t CONDITION_SPAN = 2 * PRIORITY_SPAN;

int64_t rank_of(const struct candidacy *candidacy, const struct member_record *record,
                uint64_t hash, enum condition condition) {
    return (CONDITION_OUT - (int64_t)condition) * CONDITION_SPAN +
           (candidacy->assigned == hash ? PRIORITY_SPAN : 0) + record->priority + PRIORITY_MAX;
}

enum condition rank_condition(const struct candidacy *candidacy,
                              const struct member_record *record) {
    if (member_cause_is_from_work(record->cause) && !stuck_counts(candidacy, record)) {
        return CONDITION_READY;
    }
    return member_cause_condition(record->cause);
}

/* Above 0 if the member ranks above us, and 0 for a tie. */
static int64_t compare_with_us(const struct candidacy *candidacy, const struct member *member) {
    const struct member_record *other = &member->record, *self = &candidacy->group->self;
    return rank_of(candidacy, other, member->hash, rank_condition(candidacy, other)) -
           rank_of(candidacy, self, candidacy->group->hash, rank_condition(candidacy, self));
}

bool rank_is_above_us(const struct candidacy *candidacy, const struct member *member) {
    return compare_with_us(candidacy, member) > 0;
}

bool rank_reported_state(const struct candidacy *candidacy, const struct member_record *record,
                         struct member_state *state) {
    if (record == &candidacy->group->self) {
        *state = candidacy->state;
        return true;
    }
    bool takes_part = record->elections == candidacy->group->self.elections ||
                      candidacy->index == candidacy->group->config.home;
    *state = record->usual;
    for (size_t i = 0; i < record->part_count; i++) {
        if (record->parts[i].election == (uint32_t)candidacy->hash) {
            *state = record->parts[i].state;
            takes_part = true;
        }
    }
    return takes_part;
}

bool rank_state(const struct candidacy *candidacy, const struct member_record *record,
                struct member_state *state) {
    const struct group *group = candidacy->group;
    bool takes_part = rank_reported_state(candidacy, record, state);
    if (roster_is_paused(&group->roster, record->identity, candidacy->name, group->now.real_ns)) {
        state->out = SIT_OUT_PAUSED;
    }
    return takes_part;
}

bool rank_competes(const struct candidacy *candidacy, const struct member_record *record,
                   struct member_state *state) {
    struct member_state unused;
    state = state != nullptr ? state : &unused;
    return rank_state(candidacy, record, state) && state->out == SIT_OUT_NONE;
}

bool rank_is_rival(const struct candidacy *candidacy, const struct member *member) {
    return rank_competes(candidacy, &member->record, nullptr) &&
           compare_with_us(candidacy, member) >= 0;
}
