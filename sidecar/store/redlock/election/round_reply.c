/*
 * What we report to the candidate if an operation on Redlock gets no YES: who holds the lock, when
 * to try again, or which node's error explains the failure. round.c has decided the outcome by
 * then. Nothing here reads or changes a grant.
 *
 * Each node has its own idea of who holds the lock. round_reply_no() makes one NO of them, from
 * which a follower works out when to try again. The first row that fits applies.
 *
 *     the nodes show                      held   holder     reason            expires_in_ns
 *   to an acquire:
 *     a conflict in the settings (1)      true   as below   STORE_REFUSED     -1
 *     one grant on a majority             true   its name   HELD_BY_OTHER     expiry
 *     grants, but none on a majority      true   empty      HELD_BY_OTHER     random (2)
 *     no grant, but a foreign value       true   "?"        FOREIGN_VALUE     -1 or random (3)
 *     no key but ours                     true   empty      HELD_BY_OTHER     random
 *   to a look:
 *     a majority that is free             false  empty      HELD_BY_OTHER     -1
 *     one grant on a majority             true   its name   HELD_BY_OTHER     expiry
 *     grants, but none on a majority      false  empty      HELD_BY_OTHER     -1
 *     no grant, but a foreign value       true   "?"        FOREIGN_VALUE     -1
 *     no key but ours (in a retry)        false  empty      HELD_BY_OTHER     -1
 *   to a renewal or a release:
 *     another grant on a majority         true   its name   RENEWAL_REFUSED   -1
 *     other grants, none on a majority    true   empty      RENEWAL_REFUSED   -1
 *     no grant, but a foreign value       true   "?"        FOREIGN_VALUE     -1
 *     no key but ours                     false  empty      RENEWAL_REFUSED   -1
 *
 * "Expiry" is the time until a majority is free, or -1 if that is unknown: free_in_ns(). If it is
 * 0, we use "random" instead, which is a delay of up to 50 ms on a fast link: collision_ns().
 *
 * (1) The lock is in use under a node list that is too different from ours, or our majority is too
 *     few servers. round.c finds that out, and passes STORE_REFUSED, which no node's reason
 *     replaces. A renewal that meets such a list gets that reason too.
 * (2) Candidates have split the vote, and will release their nodes in a moment. From the fourth
 *     time in a row we assume that they have crashed, and report the expiry.
 * (3) A node reports no expiry for a foreign value, so we report -1. But if a majority is free or
 *     has our own key, the expiry is 0, and we use "random".
 */
#include "store/redlock/election/round_reply.h"

#include <string.h>

constexpr int64_t COLLISION_MAX_NS = 50 * NS_PER_MS;
constexpr int COLLISIONS_MAX = 3; /* in a row */

void round_reply_begin(struct round *round, enum outcome outcome, enum election_reason reason) {
    memset(&round->reply, 0, sizeof round->reply);
    round->reply.outcome = outcome;
    round->reply.reason = reason;
    round->reply.expires_in_ns = -1;
    round->reply.longest_ttl_ns = round->longest_ttl_ns;
    round->reply.warnings = round->warnings;
    round->failed_node = round->config.node_count;
    if (round->config.node_count % 2 == 0) {
        round->reply.warnings |= WARNING_EVEN_NODES;
    }
}

void round_set_sent(struct round *round) {
    for (size_t i = 0; i < round->config.node_count; i++) {
        const struct round_node *node = &round->nodes[i];
        bool earlier =
            round->reply.sent.boot_ns == 0 || node->reply.sent.boot_ns < round->reply.sent.boot_ns;
        if (node->replied && node->reply.sent.boot_ns != 0 && earlier) {
            round->reply.sent = node->reply.sent;
        }
    }
}

/* Notes the holder, so that set_prior_holder() in round.c can tell whom a later grant of ours has
 * replaced. Nodes may have different tokens for one grant, so we keep each node's own. */
static void remember_holder(struct round *round) {
    memcpy(round->last_holder, round->reply.holder, sizeof round->last_holder);
    memcpy(round->last_nonce, round->reply.holder_nonce, NONCE_BYTES);
    for (size_t i = 0; i < round->config.node_count; i++) {
        struct round_node *node = &round->nodes[i];
        bool same = memcmp(node->reply.holder_nonce, round->reply.holder_nonce, NONCE_BYTES) == 0;
        node->holder_token = same ? node->reply.token : 0;
    }
}

/* Whether the node has refused because something else has the lock there. */
static bool is_taken(const struct round_node *node) {
    return node->replied && node->reply.outcome == OUTCOME_NO && node->reply.held;
}

size_t round_held_by_same(const struct round *round, size_t index) {
    const unsigned char *nonce = round->nodes[index].reply.holder_nonce;
    size_t same = 0;
    for (size_t i = 0; i < round->config.node_count; i++) {
        const struct round_node *node = &round->nodes[i];
        if (is_taken(node) && node->reply.holder_nonce_known &&
            memcmp(node->reply.holder_nonce, nonce, NONCE_BYTES) == 0) {
            same++;
        }
    }
    return same;
}

bool round_is_free(const struct round *round) {
    size_t count = 0;
    for (size_t i = 0; i < round->config.node_count; i++) {
        const struct round_node *node = &round->nodes[i];
        count += node->replied && node->reply.outcome == OUTCOME_NO && !node->reply.held ? 1 : 0;
    }
    return count > round->config.node_count / 2;
}

bool round_is_held(const struct round *round) {
    for (size_t i = 0; i < round->config.node_count; i++) {
        if (round_held_by_same(round, i) > round->config.node_count / 2) {
            return true;
        }
    }
    return false;
}

/* Sets `held`, the holder and `reason` from the grant that has the most nodes, or from the first
 * one in a tie. A key that is no grant has 0 nodes, so it is reported only if there is no grant. */
static void set_holder(struct round *round) {
    struct store_reply *reply = &round->reply;
    size_t most = 0;
    bool looks = round->request.op == OP_ACQUIRE && !round->request.take;
    if (looks && round_is_free(round)) {
        return; /* even if the other nodes hold a foreign value */
    }
    for (size_t i = 0; i < round->config.node_count; i++) {
        const struct store_reply *theirs = &round->nodes[i].reply;
        if (!is_taken(&round->nodes[i])) {
            continue;
        }
        size_t same = theirs->holder_nonce_known ? round_held_by_same(round, i) : 0;
        if (same < most || (most > 0 && same == most)) {
            continue;
        }
        most = same;
        reply->held = true;
        reply->holder_nonce_known = theirs->holder_nonce_known;
        memcpy(reply->holder_nonce, theirs->holder_nonce, NONCE_BYTES);
        memcpy(reply->holder, theirs->holder, sizeof reply->holder);
        if (reply->reason != REASON_STORE_REFUSED) {
            reply->reason = theirs->reason;
        }
    }
    if (most > 0 && most <= round->config.node_count / 2) {
        /* No majority, so there is no holder to report. A look calls the lock free, because an
         * acquire might win it. */
        reply->holder_nonce_known = false;
        memset(reply->holder, 0, sizeof reply->holder);
        reply->held = !looks;
    }
}

static void insert_sorted(int64_t *sorted, size_t count, int64_t value) {
    size_t at = count;
    for (; at > 0 && sorted[at - 1] > value; at--) {
        sorted[at] = sorted[at - 1];
    }
    sorted[at] = value;
}

/* When a majority of nodes will be free, judging by the expiry of their keys. */
static int64_t free_in_ns(const struct round *round) {
    int64_t free_ns[QUORUM_NODES_MAX] = {};
    size_t count = round->config.node_count;
    for (size_t i = 0; i < count; i++) {
        const struct round_node *node = &round->nodes[i];
        int64_t in_ns = NEVER_NS;
        if (is_taken(node)) {
            in_ns = node->reply.expires_in_ns >= 0 ? node->reply.expires_in_ns : NEVER_NS;
        } else if (node->replied) {
            in_ns = 0; /* free, or ours and about to be released */
        }
        insert_sorted(free_ns, i, in_ns);
    }
    return free_ns[count / 2];
}

/* When a majority of nodes can prove that the holder's lease is over. 0: too few have a stamp. */
static int64_t proof_at_ns(const struct round *round) {
    int64_t due_ns[QUORUM_NODES_MAX] = {};
    size_t count = round->config.node_count;
    for (size_t i = 0; i < count; i++) {
        const struct round_node *node = &round->nodes[i];
        bool proves = node->replied && node->proof.stamp != 0 &&
                      node->reply.token >= round->request.seen_token;
        insert_sorted(due_ns, i, proves ? proof_due_ns(&node->proof, round->wait_ns) : NEVER_NS);
    }
    return due_ns[count / 2] == NEVER_NS ? 0 : due_ns[count / 2];
}

uint64_t round_common_token(const struct round *round) {
    size_t count = round->config.node_count;
    for (size_t i = 0; i < count; i++) {
        size_t same = 0;
        for (size_t j = 0; j < count; j++) {
            same += round->nodes[i].replied && round->nodes[j].replied &&
                            round->nodes[i].reply.token == round->nodes[j].reply.token
                        ? 1
                        : 0;
        }
        if (same > count / 2) {
            return round->nodes[i].reply.token;
        }
    }
    return 0;
}

/* A random delay, so that candidates that split the nodes do not collide again. */
static int64_t collision_ns(const struct round *round) {
    uint64_t number = 0;
    int64_t max_ns = round->config.margin_ns / 4;
    memcpy(&number, round->request.nonce, sizeof number);
    if (max_ns > COLLISION_MAX_NS) {
        max_ns = COLLISION_MAX_NS;
    }
    if (round_is_slow(round)) {
        max_ns = 2 * round->round_trip_ns;
    }
    return max_ns > 0 ? (int64_t)(number % (uint64_t)max_ns) : 0;
}

void round_reply_no(struct round *round, enum election_reason reason) {
    struct store_reply *reply = &round->reply;
    round_reply_begin(round, OUTCOME_NO, reason);
    round_set_sent(round);
    set_holder(round);
    if (reply->holder_nonce_known) {
        /* A new holder changes the stamps again when it writes its token back. That may still be to
         * come, so the follower looks again after ttl/20. */
        reply->restamps = memcmp(round->last_nonce, reply->holder_nonce, NONCE_BYTES) != 0;
        remember_holder(round);
    }
    reply->token = round_common_token(round);
    if (round->request.op == OP_ACQUIRE && reason == REASON_STORE_REFUSED) {
        reply->held = true; /* even if the keys are free: only new settings help */
    } else if (round->request.op == OP_ACQUIRE && reply->held) {
        int64_t in_ns = free_in_ns(round);
        reply->expires_in_ns = in_ns == NEVER_NS ? -1 : in_ns;
        reply->wait_until_ns = reply->holder_nonce_known ? proof_at_ns(round) : 0;
        /* See (2) at the top. */
        bool collided = round->request.take && !reply->holder_nonce_known &&
                        reply->reason == REASON_HELD_BY_OTHER;
        round->collisions = collided ? round->collisions + 1 : 0;
        if (in_ns == 0 || (collided && round->collisions <= COLLISIONS_MAX)) {
            reply->expires_in_ns = collision_ns(round);
        }
    }
    if (round->request.op == OP_ACQUIRE && round->request.take && !reply->held) {
        /* No node is taken, and yet we have failed. Only a look may call the lock free. */
        reply->held = true;
        reply->expires_in_ns = collision_ns(round);
    }
}

/* Goes by the nodes that have finished without a YES or NO, and ignores those that we still wait
 * for. The reason is STORE_REFUSED if more of them have sent an error than were unreachable, or if
 * there are none. Otherwise it is STORE_UNREACHABLE. `failed_node` is the last node that has failed
 * for the same reason. */
void round_reply_unsure(struct round *round) {
    size_t refused = 0;
    size_t silent = 0;
    round_reply_begin(round, OUTCOME_UNSURE, REASON_STORE_UNREACHABLE);
    for (size_t i = 0; i < round->config.node_count; i++) {
        const struct round_node *node = &round->nodes[i];
        if (!node->replied && node->finished && node->reply.outcome == OUTCOME_UNSURE) {
            bool error = node->reply.reason == REASON_STORE_REFUSED;
            refused += error ? 1 : 0;
            silent += error ? 0 : 1;
            round->reply.overloaded = round->reply.overloaded || node->reply.overloaded;
        }
    }
    if (refused > silent || (refused == 0 && silent == 0)) {
        round->reply.reason = REASON_STORE_REFUSED;
    }
    for (size_t i = 0; i < round->config.node_count; i++) {
        const struct round_node *node = &round->nodes[i];
        bool explains = node->finished && node->reply.outcome == OUTCOME_UNSURE && !node->replied &&
                        node->reply.reason == round->reply.reason;
        round->failed_node = explains ? i : round->failed_node;
    }
}
