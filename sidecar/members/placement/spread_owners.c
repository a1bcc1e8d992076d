/*
 * Among which members --spread divides the elections. spread.c does the arithmetic.
 *
 * Only members with --spread and the same elections as ours count. One that competes in most of
 * them is a "sharer", unless another such member has a better condition or priority. The sharers
 * get equal shares. A member that competes in only a few, for example because only those have an
 * application, is a "claimant". It claims just these from the sharers, and spread_grant_claims()
 * decides which of them it gets.
 */
#include "members/placement/spread_owners.h"

#include "base/memory.h"
#include "members/placement/rank.h"
#include "members/placement/spread.h"

#include <stdlib.h>

/* The best of the members that compete in most elections, and all those that don't. */
struct sharers {
    uint64_t hashes[MEMBERS_MAX + 1];
    size_t count;
    int64_t rank;
    const struct member_record *claimants[MEMBERS_MAX + 1];
    size_t claimant_count;
    uint64_t claims; /* a digest */
};

/* A stuck member keeps its share. Slow work gets stuck in each handover, and if that changed the
 * shares, the wrong member would win and have to hand over again. */
static int64_t sharer_rank(const struct member_record *record) {
    static const struct candidacy unassigned;
    enum member_cause cause = member_cause_is_from_work(record->cause) ? CAUSE_NONE : record->cause;
    /* The hash 1 differs from `unassigned.assigned`, so nobody gets the assigned member's bonus. */
    return rank_of(&unassigned, record, 1, member_cause_condition(cause));
}

static void add_claimant(struct sharers *sharers, const struct member_record *record,
                         uint64_t hash) {
    sharers->claimants[sharers->claimant_count++] = record;
    for (size_t i = 0; i < record->part_count; i++) {
        if (record->parts[i].state.out == SIT_OUT_NONE) {
            sharers->claims += record_mix(record_mix(hash + (uint64_t)sharer_rank(record)) ^
                                          record->parts[i].election);
        }
    }
}

/* Only the usual state counts, so a member may be assigned an election in which it sits out.
 * Another member then leads there, and the shares are uneven. */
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
            if (rank_reported_state(&group->candidacies[j], record, &state) &&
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

static uint64_t *assign(const struct group *group, const struct sharers *sharers) {
    size_t count = group->config.election_count;
    uint64_t *owners = memory_zeroed(2 * count, sizeof *owners), *elections = owners + count;
    for (size_t i = 0; i < count; i++) {
        elections[i] = group->candidacies[i].hash;
    }
    if (sharers->count > 0) {
        spread_assign(elections, count, sharers->hashes, sharers->count, owners);
    }
    if (sharers->claims != 0) {
        grant_claims(group, sharers, elections, owners);
    }
    return owners;
}

uint64_t *spread_owners_assign(struct spread_owners *last, const struct group *group) {
    struct sharers sharers = {.count = 0};
    if (group->sync.cell != CELL_NONE && group->known > 0) {
        assert(group->roster.cells[group->sync.cell] != nullptr);
        /* All must go by the same claims, so ours are those in the store. */
        const struct member_record *stored = &group->roster.cells[group->sync.cell]->member.record;
        add_sharer(group, &sharers, group->self.usual.out == SIT_OUT_NONE ? &group->self : stored,
                   group->hash);
    }
    for (size_t i = 0; i < group->known; i++) {
        const struct member *member = group->roster.others[i];
        add_sharer(group, &sharers, &member->record, member->hash);
    }
    /* Assign again only if the sharers or the claims have changed. Claims are weighed against the
     * sharers' rank, so the digest of the claims includes that rank. */
    uint64_t digest = 0;
    for (size_t i = 0; i < sharers.count; i++) {
        digest += sharers.hashes[i];
    }
    uint64_t claims = sharers.claims != 0 ? sharers.claims + (uint64_t)sharers.rank : 0;
    bool changed = digest != last->sharers || claims != last->claims;
    *last = (struct spread_owners){digest, claims};
    return changed ? assign(group, &sharers) : nullptr;
}
