#include "store/postgres/connection/candidate_count.h"

#include "base/minmax.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

constexpr int SMALL_MAX = 8;
constexpr int QUICK_SESSIONS = 4; /* the leader may be one of them */
constexpr int64_t DELAY_PER_CANDIDATE_NS = 10 * NS_PER_MS;
constexpr int COUNT_MAX = 1000000;

void pg_candidate_count_init(struct pg_candidate_count *candidates,
                             const struct pg_params *params) {
    const struct store_setup *setup = params->setup;
    *candidates = (struct pg_candidate_count){};
    /* Behind a transaction pooler, a session does not stand for a sidecar. */
    if (setup->guest || params->options->transaction) {
        return;
    }
    uint64_t keys = 0;
    for (size_t i = 0; i < setup->election_count; i++) {
        struct pg_key key = pg_key_make(nullptr, setup->namespace_, setup->elections[i]);
        keys ^= (uint64_t)key.classid << 32 | key.objid;
    }
    snprintf(candidates->tag, sizeof candidates->tag, PG_CANDIDATE_TAG "%016" PRIx64 " */", keys);
}

void pg_candidate_count_add(const struct pg_candidate_count *candidates, struct pg_sql *sql,
                            const struct pg_peer *peer, enum pg_depth depth) {
    if (candidates->tag[0] == '\0' || (peer->refused & 1U << PG_FEATURE_ACTIVITY) != 0) {
        return;
    }
    if (depth >= PG_DEPTH_SERVER) {
        pg_sql_count_candidates(sql, peer, candidates->tag);
    }
}

static int64_t parse_count(const PGresult *result, const char *column) {
    return min_i64(strtoll(pg_value(result, 0, column), nullptr, 10), COUNT_MAX);
}

void pg_candidate_count_read(struct pg_candidate_count *candidates, const struct pg_reply *reply) {
    const PGresult *result = pg_find_result(reply, "candidates");
    if (result != nullptr) {
        candidates->candidates = parse_count(result, "candidates");
        candidates->older = parse_count(result, "older");
    }
}

bool pg_candidate_count_is_small(const struct pg_candidate_count *candidates) {
    return candidates->candidates > 0 && candidates->candidates <= SMALL_MAX;
}

/* A follower that polls less often notices a crash later, so a takeover may ignore priorities. */
int64_t pg_candidate_count_poll_ns(const struct pg_candidate_count *candidates) {
    if (candidates->candidates <= SMALL_MAX || candidates->older < QUICK_SESSIONS) {
        return 0;
    }
    return PG_POLL_NS * candidates->candidates / SMALL_MAX;
}

int64_t pg_candidate_count_delay_max_ns(const struct pg_candidate_count *candidates,
                                        int64_t ttl_ns) {
    if (candidates->candidates <= SMALL_MAX) {
        return 0;
    }
    /* The others leave the lock to a preferred member only for election_grace_ns(). */
    return min_i64(DELAY_PER_CANDIDATE_NS * candidates->candidates, ttl_ns / 10);
}
