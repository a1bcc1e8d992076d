#ifndef GAVEL_MEMBERS_PLACEMENT_SPREAD_H
#define GAVEL_MEMBERS_PLACEMENT_SPREAD_H

#include <stddef.h>
#include <stdint.h>

/*
 * Shares elections among members by rendezvous hashing, so that the shares differ by one at most.
 * Both are given as hashes of their names, and their order has no effect. owners[i] becomes the
 * hash of the member for elections[i]. All sidecars must get the same result: it is part of the
 * format. There must be 1 to 65 members.
 */
void spread_assign(const uint64_t *elections, size_t election_count, const uint64_t *members,
                   size_t member_count, uint64_t *owners);

/* A member that spread_assign() has left out, and one election in which it competes. */
struct spread_claim {
    size_t election; /* its index */
    uint64_t member;
    int64_t rank; /* above 0, and the same in all claims of a member */
};

/*
 * Changes the owners in favor of these claims. A claim wins against no owner (0), a lower rank, or
 * an equal one that has at least two elections more. The present owners have `owner_rank`. The
 * order of the claims has no effect, and this too is part of the format. There may be 65 members in
 * all.
 */
void spread_grant_claims(const uint64_t *elections, size_t election_count,
                         const struct spread_claim *claims, size_t claim_count, int64_t owner_rank,
                         uint64_t *owners);

#endif
