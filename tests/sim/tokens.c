#include "checks.h"

#include "resource.h"

#include <string.h>

/*
 * P2: of two grants, the later one has the greater token, and no two grants publish the same token.
 * Grants are ordered by when their published token was issued. One that had to wait gets a new
 * token at the end of the wait.
 *
 * The promise allows an exception if the record was lost and the server's clock is behind the lost
 * token. On a compare-and-swap record that is the sidecar's clock, and it must not have seen the
 * token.
 */

static struct minted *find(struct world *world, uint64_t token, const unsigned char *nonce) {
    unsigned kept = world->minted_count < TOKENS_MAX ? world->minted_count : TOKENS_MAX;
    for (unsigned i = 0; i < kept; i++) {
        struct minted *minted = &world->minted[(world->minted_count - 1 - i) % TOKENS_MAX];
        if (minted->token == token && memcmp(minted->nonce, nonce, NONCE_BYTES) == 0) {
            return minted;
        }
    }
    return nullptr;
}

void checks_token_issued(struct world *world, const struct lock_request *request,
                         const struct key_result *result) {
    if (result->granted) {
        world_count(world, STAT_GRANTS);
    }
    if (result->minted) {
        checks_token_minted(world, request->nonce, result->reply.token, result->recorded_token,
                            (uint64_t)(model_store_now_us(&world->store, world->now_ns) / 1000));
    }
}

void checks_token_minted(struct world *world, const unsigned char *nonce, uint64_t token,
                         uint64_t recorded, uint64_t clock_ms) {
    if (world->plan.kind == KIND_CAS && recorded == 0 && find(world, token, nonce)) {
        return; /* a copy of the write that created the record */
    }
    unsigned order = world->minted_count++;
    struct minted *minted = &world->minted[order % TOKENS_MAX];
    *minted = (struct minted){.token = token,
                              .order = order,
                              .clock_ms = clock_ms,
                              .recorded = recorded,
                              .at_ns = world->now_ns};
    memcpy(minted->nonce, nonce, NONCE_BYTES);
    if (minted->token > world->greatest_token) {
        world->greatest_token = minted->token;
    }
}

/* Whether the record had lost the older token, and the clock was behind it when this one was
 * issued. After a wait the token is issued again, so there the current clock counts. `waited` is
 * the host in that case, otherwise NULL. */
static bool excused(const struct world *world, const struct host *waited,
                    const struct minted *minted, uint64_t older) {
    uint64_t clock_ms = minted->clock_ms;
    if (waited && world->now_ns - minted->at_ns > world->plan.ttl_max_ns * 9 / 10) {
        clock_ms = (uint64_t)(model_store_now_us(&world->store, world->now_ns) / 1000);
        if (world->plan.kind == KIND_CAS) {
            clock_ms = (uint64_t)(waited->book.raised_real_ns / NS_PER_MS);
        }
    }
    return minted->recorded < older && clock_ms <= older;
}

static bool follows(struct world *world, const struct host *host, struct minted *minted,
                    const struct published_token *other) {
    if (memcmp(other->nonce, minted->nonce, NONCE_BYTES) == 0) {
        /* A grant has one token, until that is revoked. */
        bool revoked = other->token <= host->book.revoked_token;
        return revoked ? minted->token > other->token : minted->token == other->token;
    }
    bool later = minted->order > other->order;
    if (!later && world->plan.kind == KIND_CAS && !world->plan.efficiency) {
        return false; /* a grant from a backup must not start to lead after a later one */
    }
    if (minted->token != other->token && later == (minted->token > other->token)) {
        return true;
    }
    struct minted *younger = later ? minted : find(world, other->token, other->nonce);
    if (younger && excused(world, later && host->waited ? host : nullptr, younger,
                           later ? other->token : minted->token)) {
        world_count(world, STAT_TOKENS_EXCUSED);
        younger->excused = true;
        return true;
    }
    return false;
}

bool checks_token_excused(const struct world *world, unsigned order) {
    const struct minted *minted = &world->minted[order % TOKENS_MAX];
    return minted->order != order || minted->excused; /* too old to tell */
}

void checks_token_answered(struct world *world, const struct host *host, uint64_t token) {
    struct minted *minted = find(world, token, host->book.nonce);
    if (!minted) {
        world_violation(world, "P2: host %d answers token %llu, which was never issued",
                        host->index, (unsigned long long)token);
        return;
    }
    resource_write(world, host, token, minted->order);
    unsigned kept = world->token_count < TOKENS_MAX ? world->token_count : TOKENS_MAX;
    for (unsigned i = 0; i < kept; i++) {
        const struct published_token *other = &world->tokens[i];
        if (other->order == minted->order) {
            return; /* already checked */
        }
    }
    for (unsigned i = 0; i < kept; i++) {
        const struct published_token *other = &world->tokens[i];
        if (!follows(world, host, minted, other)) {
            world_violation(
                world,
                "P2: host %d answers token %llu, issued as number %u, but number %u was "
                "%llu",
                host->index, (unsigned long long)token, minted->order, other->order,
                (unsigned long long)other->token);
            return;
        }
    }
    struct published_token *published = &world->tokens[world->token_count++ % TOKENS_MAX];
    *published = (struct published_token){.token = token, .order = minted->order};
    memcpy(published->nonce, minted->nonce, NONCE_BYTES);
}
