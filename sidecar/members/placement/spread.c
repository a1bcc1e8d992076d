#include "members/placement/spread.h"

#include "base/memory.h"
#include "members/registry/roster.h"

#include <assert.h>
#include <stdlib.h>

struct sharing {
    const uint64_t *members;
    size_t member_count;
    size_t share;  /* that every member gets */
    size_t extras; /* how many members may still get one more */
    size_t loads[MEMBERS_MAX + 1];
};

/* An election's favourite among the members that had room. */
struct wish {
    uint64_t score;
    size_t election, member;
};

static uint64_t score_of(uint64_t election, uint64_t member) {
    return record_mix(election ^ record_mix(member));
}

static bool has_room(const struct sharing *sharing, size_t member) {
    return sharing->loads[member] < sharing->share + (sharing->extras > 0);
}

static struct wish make_wish(const struct sharing *sharing, const uint64_t *elections,
                             size_t election) {
    struct wish wish = {.election = election};
    for (size_t i = 0; i < sharing->member_count; i++) {
        uint64_t score = score_of(elections[election], sharing->members[i]);
        if (has_room(sharing, i) && score >= wish.score) {
            wish.score = score;
            wish.member = i;
        }
    }
    return wish;
}

/* The strongest wish is granted first. So few elections move when a member comes or goes. */
void spread_assign(const uint64_t *elections, size_t election_count, const uint64_t *members,
                   size_t member_count, uint64_t *owners) {
    assert(election_count > 0 && member_count > 0 && member_count <= MEMBERS_MAX + 1);
    struct sharing sharing = {.members = members,
                              .member_count = member_count,
                              .share = election_count / member_count,
                              .extras = election_count % member_count};
    struct wish *wishes = memory_zeroed(election_count, sizeof *wishes);
    for (size_t i = 0; i < election_count; i++) {
        wishes[i] = make_wish(&sharing, elections, i);
    }
    for (size_t left = election_count; left > 0; left--) {
        struct wish *best = wishes;
        for (struct wish *wish = wishes; wish < wishes + left; wish++) {
            if (!has_room(&sharing, wish->member)) {
                *wish = make_wish(&sharing, elections, wish->election);
            }
            best = wish->score > best->score ? wish : best;
        }
        owners[best->election] = members[best->member];
        sharing.extras -= sharing.loads[best->member] == sharing.share;
        sharing.loads[best->member]++;
        *best = wishes[left - 1];
    }
    free(wishes);
}

/* --- Claims ----------------------------------------------------------------------------------- */

struct party {
    uint64_t member; /* 0: nobody */
    int64_t rank;
    size_t load;
};

struct parties {
    struct party list[MEMBERS_MAX + 2];
    size_t count;
};

/* Returns the member's index, and adds it if it is new. */
static size_t find_party(struct parties *parties, uint64_t member, int64_t rank) {
    size_t i = 0;
    while (i < parties->count && parties->list[i].member != member) {
        i++;
    }
    if (i == parties->count) {
        assert(i < MEMBERS_MAX + 2);
        parties->list[parties->count++] = (struct party){member, member != 0 ? rank : 0, 0};
    }
    return i;
}

static bool wins(const struct party *claimant, const struct party *owner) {
    return claimant->rank != owner->rank ? claimant->rank > owner->rank
                                         : claimant->load + 2 <= owner->load;
}

void spread_grant_claims(const uint64_t *elections, size_t election_count,
                         const struct spread_claim *claims, size_t claim_count, int64_t owner_rank,
                         uint64_t *owners) {
    struct parties parties = {.count = 0};
    size_t *owner_of = memory_zeroed(election_count + claim_count, sizeof *owner_of);
    size_t *claimant_of = owner_of + election_count;
    for (size_t i = 0; i < election_count; i++) {
        owner_of[i] = find_party(&parties, owners[i], owner_rank);
        parties.list[owner_of[i]].load++;
    }
    for (size_t i = 0; i < claim_count; i++) {
        claimant_of[i] = find_party(&parties, claims[i].member, claims[i].rank);
    }
    for (;;) {
        size_t best = claim_count;
        uint64_t best_score = 0;
        for (size_t i = 0; i < claim_count; i++) {
            uint64_t score = score_of(elections[claims[i].election], claims[i].member);
            if (score >= best_score &&
                wins(&parties.list[claimant_of[i]], &parties.list[owner_of[claims[i].election]])) {
                best_score = score;
                best = i;
            }
        }
        if (best == claim_count) {
            break;
        }
        size_t election = claims[best].election;
        parties.list[owner_of[election]].load--;
        parties.list[claimant_of[best]].load++;
        owner_of[election] = claimant_of[best];
        owners[election] = claims[best].member;
    }
    free(owner_of);
}
