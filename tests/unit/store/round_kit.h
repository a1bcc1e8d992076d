#ifndef GAVEL_TESTS_UNIT_STORE_ROUND_KIT_H
#define GAVEL_TESTS_UNIT_STORE_ROUND_KIT_H

#include "store/redlock/election/round.h"

#include "driver.h"

#include <string.h>

/* Drives a round by hand. Requests stay in `pending` until the test answers them. */

constexpr int64_t TTL = 10 * S;
constexpr int64_t MARGIN = 2 * S;
constexpr int64_t ATTEMPT = 1500 * MS;

struct cluster {
    struct round round;
    int64_t now_ns;
    struct store_request pending[QUORUM_NODES_MAX]; /* OP_NONE: none */
    unsigned char nonce;
};

/* The wall clock stands still, so only BOOTTIME ends a lease. */
static inline struct instant at(int64_t boot_ns) {
    return (struct instant){.boot_ns = boot_ns};
}

static inline void take_requests(struct cluster *cluster) {
    struct store_request request;
    size_t node;
    while (round_next(&cluster->round, cluster->now_ns, &node, &request)) {
        assert_int_equal(cluster->pending[node].op, OP_NONE); /* one at a time */
        cluster->pending[node] = request;
    }
}

static inline struct cluster new_cluster(size_t count) {
    struct cluster cluster;
    struct round_config config = {.node_count = count, .ttl_ns = TTL, .margin_ns = MARGIN};
    memset(&cluster, 0, sizeof cluster);
    cluster.now_ns = 1000 * S;
    round_init(&cluster.round, &config);
    return cluster;
}

static inline void start(struct cluster *cluster, enum store_op op, struct store_request request) {
    request.op = op;
    request.wait_ns = TTL;
    request.timeout_ns = request.patience_ns != 0 ? TTL - MARGIN : ATTEMPT;
    request.nonce[0] = cluster->nonce;
    round_start(&cluster->round, &request, cluster->now_ns);
    take_requests(cluster);
}

static inline void acquire(struct cluster *cluster) {
    cluster->nonce++;
    start(cluster, OP_ACQUIRE, (struct store_request){.take = true});
}

static inline void answer_with_list(struct cluster *cluster, size_t node, struct store_reply reply,
                                    enum round_list_diff lists) {
    assert_int_not_equal(cluster->pending[node].op, OP_NONE);
    reply.sent.boot_ns = cluster->now_ns;
    reply.server[0] = (char)('a' + node);
    reply.server_now_us = cluster->now_ns / NS_PER_US;
    cluster->pending[node].op = OP_NONE;
    cluster->now_ns += 1 * MS;
    round_on_reply(&cluster->round, node, &reply, lists, at(cluster->now_ns));
    take_requests(cluster);
}

static inline void answer(struct cluster *cluster, size_t node, struct store_reply reply) {
    answer_with_list(cluster, node, reply, LISTS_SAME);
}

static inline struct store_reply yes(uint64_t token, enum prior prior) {
    return (struct store_reply){.outcome = OUTCOME_YES,
                                .token = token,
                                .prior = prior,
                                .doubt = prior == PRIOR_NONE ? DOUBT_NO_RECORD : DOUBT_NONE};
}

static inline struct store_reply held_by(unsigned char nonce) {
    struct store_reply reply = {.outcome = OUTCOME_NO,
                                .reason = REASON_HELD_BY_OTHER,
                                .held = true,
                                .holder_nonce_known = true,
                                .expires_in_ns = 3 * S,
                                .token = 50};
    reply.holder_nonce[0] = nonce;
    return reply;
}

static const struct store_reply missing = {
    .outcome = OUTCOME_NO, .reason = REASON_RENEWAL_REFUSED, .expires_in_ns = -1};
static const struct store_reply timeout = {.outcome = OUTCOME_UNSURE,
                                           .reason = REASON_STORE_UNREACHABLE};

static inline struct store_reply result(struct cluster *cluster) {
    struct store_reply reply;
    assert_true(round_poll_reply(&cluster->round, &reply));
    return reply;
}

static inline bool is_undecided(struct cluster *cluster) {
    struct store_reply reply;
    return !round_poll_reply(&cluster->round, &reply);
}

/* Advances the clock to the next timer. */
static inline void sleep_until_wake(struct cluster *cluster) {
    int64_t wake_ns = round_wake_ns(&cluster->round, cluster->now_ns);
    assert_true(wake_ns > cluster->now_ns && wake_ns != NEVER_NS);
    cluster->now_ns = wake_ns;
    round_tick(&cluster->round, cluster->now_ns);
    take_requests(cluster);
}

#endif
