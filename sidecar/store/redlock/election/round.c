/*
 * One election on several Redis servers, the "nodes". The candidate sees a single store: it starts
 * one "operation" at a time, and gets one reply. This file decides what each node is asked, and
 * when the replies are enough. quorum.c records a node's YES or NO in the grant, and says which
 * nodes count. round_reply.c fills in a NO or an UNSURE.
 *
 * A node that says YES "holds" the grant. It also "counts" once no earlier leader can still rely on
 * it: at once if it proves that its last lease is over, and otherwise after the wait W (`wait_ns`).
 * The candidate leads only while a majority counts. A "look" is an acquire that can't create the
 * key. If an acquire ends with UNSURE, the candidate's retry is a look too. That retry extends our
 * key on a node that still has it. But the failed acquire has ended the grant, so we then release
 * the node.
 *
 * Suppose that A takes a free lock on three nodes, and that node 2 is slow:
 *
 *       0 ms  Phase 1. A sends an acquire to each node.
 *       1     Nodes 0 and 1 say YES, with the tokens 107 and 109. Both prove that the last lease
 *             is over, so they count at once. That is a majority.
 *       1-26  Node 2 may still object that the lock is in use under another list of nodes.
 *      26     Phase 2. The grant's token is 109. Node 0 lacks it, so a renewal "writes it back".
 *      27     A majority has 109. The candidate gets YES, and the operation is over.
 *     300     Node 2 says YES, and joins the grant. Had the operation failed, it would be released.
 *
 * Without phase 2, the next leader could win nodes 0 and 2, and get a lower token than A's.
 *
 * After each reply and at each timer, round_evaluate() asks one function whether that is enough:
 *
 *     operation   it needs                                                   function
 *     look        a majority of replies; the answer is never YES             evaluate_look()
 *     acquire     a majority of YESes, and then phase 2                      evaluate_acquire()
 *     renewal     a majority of YESes; once the grant has counted, a         evaluate_renew()
 *                 majority that counts
 *     raise       a majority of YESes to a renewal, and then phase 2         evaluate_renew()
 *     phase 2     a majority that has the token                              evaluate_writing()
 *     release     all nodes, or a majority after the soft deadline           evaluate_release()
 *
 * Six times say how long it waits. None of them makes a node count. The last three are for a ttl of
 * 10 s, and scale with the request's patience or timeout. A slow link stretches the first two, and
 * moves the soft deadline of an acquire.
 *
 *     object_by_ns      25 ms after a majority has agreed, it stops waiting for an objection.
 *     give_up_ns        25 ms after a majority has replied, it stops waiting if rivals hold nodes.
 *     ask_refused_ns    3 ms after a split vote, and then doubling, the candidate with the most
 *                       nodes asks those that have refused again. Its rivals release theirs.
 *     soft_deadline_ns  0.56 s into a phase, it stops waiting for more than a majority. If those
 *                       nodes don't count yet, the YES tells the candidate to wait. A renewal that
 *                       doesn't raise the token ignores this time.
 *     ask_failed_ns     After 1.7 s, and then every 0.2 s, it repeats the requests that failed.
 *     deadline_ns       At the request's timeout, it gives up the nodes that are still silent.
 *
 * A node has at most one request in flight. round_next() sends the first of these that it needs.
 * The first two also go on between operations.
 *
 *     1. `release`  It may hold a grant that has ended: one that failed, was lost or came late.
 *     2. `restore`  A renewal or a release notice has shown that it lacks the key of the grant
 *                   that we hold. An acquire with the same nonce puts that back.
 *     3. `due`      The request of the operation.
 *
 * `restore` is always about the held grant. If a renewal finds the key missing, end_operation()
 * sets it. on_renewed() does so if that reply comes late, and round_resend() if the renewal drags
 * on. restore_now() sets it after a release notice. It is cleared when round_next() sends the
 * request, when a release starts, and when an operation ends and the grant is no longer live.
 *
 * Within an operation, a node has `replied` once it has said YES or NO, and has `failed` if its
 * last request got neither. It is `finished` while we expect nothing more from it.
 */
#include "store/redlock/election/round.h"

#include "store/redlock/election/round_reply.h"

#include <assert.h>
#include <string.h>

/* A node's own timeout report has more detail than ours, so allow it to arrive a little later. */
constexpr int64_t GRACE_NS = 5 * NS_PER_MS;
constexpr int RESEND_SHARE = 8; /* of the patience, between requests to a node that fails */
constexpr int RETRY_DOUBLINGS = 5;
constexpr int64_t RETRY_NS = 3 * NS_PER_MS; /* time for rivals to release their nodes */
/* How much longer than a majority a healthy node may take. It may report a lease under a node list
 * that shares no majority with ours. */
constexpr int64_t OBJECTION_NS = 25 * NS_PER_MS;

void round_init(struct round *round, const struct round_config *config) {
    memset(round, 0, sizeof *round);
    round->config = *config;
}

/* How much longer than a majority the other nodes may take. */
static int64_t objection_ns(const struct round *round) {
    return round_is_slow(round) ? OBJECTION_NS + round->round_trip_ns / 2 : OBJECTION_NS;
}

/* The number of nodes with a definite reply to the operation. */
static size_t round_replied(const struct round *round) {
    size_t replied = 0;
    for (size_t i = 0; i < round->config.node_count; i++) {
        replied += round->nodes[i].replied ? 1 : 0;
    }
    return replied;
}

/* The number of nodes whose reply may still change the outcome. */
static size_t awaited_nodes(const struct round *round) {
    size_t awaited = 0;
    for (size_t i = 0; i < round->config.node_count; i++) {
        awaited += round->nodes[i].finished ? 0 : 1;
    }
    return awaited;
}

/* --- Grants ----------------------------------------------------------------------------------- */

/*
 * There are two slots, because the candidate may start an acquire without having released its last
 * grant. `held_grant` is the slot of the grant that we hold. While that grant is `live`, a new one
 * gets the other slot, so a failed acquire leaves it alone. If the acquire succeeds, succeed() ends
 * the old grant and switches `held_grant`. If we hold none, the new grant gets the slot
 * `held_grant` at once. So `live` alone doesn't show that the candidate has seen a YES.
 */

static struct quorum *grant_of(struct round *round, const unsigned char *nonce) {
    for (size_t i = 0; i < 2; i++) {
        if (memcmp(round->grants[i].nonce, nonce, NONCE_BYTES) == 0) {
            return &round->grants[i];
        }
    }
    return nullptr;
}

/* The grant of the current operation. NULL: it only reads who holds the lock. */
static struct quorum *round_grant(struct round *round) {
    bool look = round->request.op == OP_ACQUIRE && !round->request.take;
    return look ? nullptr : grant_of(round, round->request.nonce);
}

/* The index of an ended grant of ours; ENDED_NONCES if it is not one. */
static unsigned ended_index(const struct round *round, const unsigned char *nonce) {
    for (unsigned i = 0; i < ENDED_NONCES && i < round->ended_count; i++) {
        if (memcmp(round->ended[i], nonce, NONCE_BYTES) == 0) {
            return i;
        }
    }
    return ENDED_NONCES;
}

static bool is_ended(const struct round *round, const unsigned char *nonce) {
    return ended_index(round, nonce) != ENDED_NONCES;
}

/* Remembers the nonce, so that its key is released wherever it turns up later. `unreported`: the
 * candidate never got a YES for it, see on_late_grant(). */
static void end_grant(struct round *round, struct quorum *grant, bool unreported) {
    assert(grant != nullptr);
    grant->live = false;
    if (!is_ended(round, grant->nonce)) {
        unsigned slot = round->ended_count % ENDED_NONCES;
        memcpy(round->ended[slot], grant->nonce, NONCE_BYTES);
        round->unreported[slot] = unreported;
        round->ended_count++;
    }
}

/*
 * Schedules the release of an ended grant that the node may hold. Pass `node` if nobody led on the
 * grant: what it had proved about the lease before then remains true, and becomes the clean mark.
 *
 * Three paths can lead to a clean mark. fail_acquire() and on_late_grant() pass `node` here, and
 * may_mark() decides for the candidate's own release. All other releases write no mark.
 */
static void round_release_node(struct round *round, size_t index, const unsigned char *nonce,
                               const struct quorum_node *node) {
    struct round_release *release = &round->nodes[index].release;
    memset(release, 0, sizeof *release);
    release->due = true;
    memcpy(release->nonce, nonce, NONCE_BYTES);
    if (node != nullptr && node->held && node->proved && !node->in_doubt) {
        release->clean = true;
        release->token = node->token;
        memcpy(release->server, node->server, SERVER_ID_MAX);
    }
}

/* --- Starting an operation -------------------------------------------------------------------- */

/* Finds the operation's grant, or starts a new one in the slot that is not held. */
static void prepare_grant(struct round *round) {
    struct quorum *grant = grant_of(round, round->request.nonce);
    if (grant == nullptr) {
        grant = &round->grants[round->grants[round->held_grant].live ? 1 - round->held_grant
                                                                     : round->held_grant];
        quorum_init(grant, round->config.node_count, round->config.ttl_ns - round->config.margin_ns,
                    round->request.nonce);
    }
    grant->live = true;
    for (size_t i = 0; i < round->config.node_count; i++) {
        grant->nodes[i].refused = false; /* the key may have been restored since */
        grant->nodes[i].missing = false;
    }
}

void round_start(struct round *round, const struct store_request *request, int64_t now_ns) {
    assert(round->request.op == OP_NONE && request->op != OP_NONE);
    round->request = *request;
    round->serial++;
    round->started_ns = now_ns;
    round->soft_deadline_ns = now_ns + round_patience_ns(round) / SOFT_DEADLINE_SHARE;
    round->deadline_ns = now_ns + request->timeout_ns;
    round->wait_ns = request->wait_ns;
    round->writing_back = false;
    round->list_conflict = false;
    round->one_server = false;
    round->ask_refused_ns = 0;
    round->retries = 0;
    round->ask_failed_ns = now_ns + round_patience_ns(round);
    round->round_trip_ns = 0;
    round->written_from_ns = now_ns;
    round->object_by_ns = NEVER_NS;
    round->give_up_ns = NEVER_NS;
    round->warnings =
        now_ns < round->list_warning_until_ns ? (uint32_t)WARNING_NODE_LIST_DIFFERS : 0;
    round->longest_ttl_ns = 0;
    round->done = false;
    memset(round->notices, 0, sizeof round->notices);
    if (request->op != OP_ACQUIRE || request->take) {
        prepare_grant(round);
    }
    for (size_t i = 0; i < round->config.node_count; i++) {
        struct round_node *node = &round->nodes[i];
        node->due = true;
        node->finished = false;
        node->replied = false;
        node->failed = false;
        memset(&node->reply, 0, sizeof node->reply);
        node->reply.reason = REASON_STORE_UNREACHABLE;
        node->restore = node->restore && request->op != OP_RELEASE;
    }
}

/* --- Requests to the nodes -------------------------------------------------------------------- */

static void request_release(const struct round *round, const struct round_node *node,
                            struct store_request *request) {
    request->op = OP_RELEASE;
    request->clean = node->release.clean;
    request->token = node->release.token;
    request->timeout_ns = round->request.timeout_ns;
    memcpy(request->nonce, node->release.nonce, NONCE_BYTES);
    memcpy(request->server, node->release.server, SERVER_ID_MAX);
}

static void request_restore(const struct round *round, struct store_request *request) {
    const struct quorum *grant = &round->grants[round->held_grant];
    request->op = OP_ACQUIRE;
    request->take = true;
    request->seen_token = round->request.seen_token;
    request->token = grant->token;
    request->wait_ns = round->wait_ns;
    request->timeout_ns = round->request.timeout_ns;
    memcpy(request->nonce, grant->nonce, NONCE_BYTES);
}

/* Whether a release may write the clean mark on a node. The grant must have counted there. If it
 * never counted anywhere, the candidate has waited by itself. That covers the nodes that had
 * granted the lock by the time the candidate saw the first YES.
 *
 * A node in doubt gets no mark. Our release may be late as well. By then another replica may lead,
 * and the node may have lost its data. The late acquire would restore our key with the grant's
 * token, the release would mark it, and a third replica would count the node at once. */
static bool may_mark(const struct round *round, const struct quorum *grant,
                     const struct quorum_node *node) {
    if (!round->request.clean || round->request.token != grant->token || node->in_doubt) {
        return false;
    }
    bool waited = !grant->counted && node->held && node->granted_ns <= grant->first_yes_ns;
    return waited || quorum_counts(node, round->wait_ns);
}

/* The request that the current operation needs. */
static void request_own(struct round *round, size_t index, int64_t now_ns,
                        struct store_request *request) {
    const struct quorum *grant = round_grant(round);
    *request = round->request;
    request->wait_ns = round->wait_ns;
    request->timeout_ns = round->deadline_ns - now_ns;
    if (request->timeout_ns < NS_PER_MS) {
        request->timeout_ns = NS_PER_MS;
    }
    if (round->writing_back) {
        request->op = OP_RENEW;
        request->raise_token = false;
        request->token = grant->token;
    } else if (round->request.op == OP_RENEW) {
        request->token = round->request.raise_token ? 0 : grant->token;
    } else if (round->request.op == OP_RELEASE) {
        const struct quorum_node *node = &grant->nodes[index];
        request->clean = may_mark(round, grant, node);
        request->token = node->token;
        memcpy(request->server, node->server, SERVER_ID_MAX);
    } else {
        request->token = 0;
        if (grant != nullptr && grant->nodes[index].in_doubt) {
            request->take = false; /* as for the retry of a whole acquire, see grant.c */
        }
    }
}

bool round_next(struct round *round, int64_t now_ns, size_t *index, struct store_request *request) {
    for (size_t i = 0; i < round->config.node_count; i++) {
        struct round_node *node = &round->nodes[i];
        bool due = node->due && round->request.op != OP_NONE;
        if (node->pending.op != OP_NONE || !(node->release.due || node->restore || due)) {
            continue;
        }
        memset(request, 0, sizeof *request);
        request->patience_ns = round->request.patience_ns;
        *index = i;
        node->pending_serial = 0;
        if (node->release.due) {
            request_release(round, node, request);
            node->release.due = false;
        } else if (node->restore) {
            node->restore = false;
            request_restore(round, request);
        } else {
            request_own(round, i, now_ns, request);
            node->due = false;
            node->pending_serial = round->serial;
        }
        node->pending = *request;
        return true;
    }
    return false;
}

/* --- A YES ------------------------------------------------------------------------------------ */

/* For the log: names the last holder that we saw, if our grant has replaced its token on a node. */
static void set_prior_holder(struct round *round, const struct quorum *grant) {
    for (size_t i = 0; i < round->config.node_count; i++) {
        uint64_t token = round->nodes[i].holder_token;
        if (token != 0 && token == grant->nodes[i].prior_token) {
            memcpy(round->reply.holder, round->last_holder, sizeof round->reply.holder);
        }
        round->nodes[i].holder_token = 0;
    }
}

/* `counting`: a majority counts. Otherwise the YES tells the candidate how long to wait. */
static void round_reply_yes(struct round *round, int64_t now_ns, bool counting) {
    struct quorum *grant = round_grant(round);
    struct store_reply *reply = &round->reply;
    round_reply_begin(round, OUTCOME_YES, REASON_STARTING);
    if (round->request.op == OP_RELEASE) {
        round_set_sent(round);
        return;
    }
    struct quorum_rule rule = {.counting = counting,
                               .wait_ns = round->wait_ns,
                               .open_ns = now_ns,
                               .sent_ns = round->writing_back ? round->written_from_ns : 0,
                               .token = round->writing_back ? grant->token : 0};
    (void)quorum_sent(grant, &rule, &reply->sent);
    if (grant->token == 0) {
        grant->token = quorum_token(grant, &rule);
    }
    reply->token = grant->token;
    grant->first_yes_ns = grant->first_yes_ns == 0 ? now_ns : grant->first_yes_ns;
    grant->reported_sent = reply->sent;
    grant->counted = grant->counted || counting;
    quorum_set_prior(grant, counting, reply);
    set_prior_holder(round, grant);
    if (counting) {
        return;
    }
    reply->doubt = quorum_doubt(grant);
    reply->wait_until_ns = quorum_counts_from(grant, round->wait_ns);
    if (reply->wait_until_ns < now_ns) {
        reply->wait_until_ns = now_ns; /* only a request sent from now on can prove it */
    }
}

/* --- Completing an operation ------------------------------------------------------------------ */

/* Hands `reply` to round_poll_reply(), and leaves unsent releases and missing keys to the
 * background. Requests in flight go on, and their replies still update the grant. */
static void end_operation(struct round *round) {
    struct quorum *held = &round->grants[round->held_grant];
    assert(round->request.op != OP_NONE);
    for (size_t i = 0; i < round->config.node_count; i++) {
        struct round_node *node = &round->nodes[i];
        if (round->request.op == OP_RELEASE && node->due) {
            round_release_node(round, i, round->request.nonce, nullptr);
        }
        node->due = false;
        if (round->request.op == OP_RENEW && held->live && held->nodes[i].missing &&
            round->reply.outcome != OUTCOME_NO) {
            node->restore = true;
        } else if (!held->live) {
            node->restore = false;
        }
    }
    round->request.op = OP_NONE;
    round->done = true;
}

/* Whether a majority of nodes granted the lock, but are too few distinct servers. */
static bool too_few_servers(const struct round *round, const struct quorum *grant) {
    const struct quorum_rule any = {.counting = false};
    size_t held = 0;
    for (size_t i = 0; i < round->config.node_count; i++) {
        held += grant->nodes[i].held ? 1 : 0;
    }
    size_t majority = quorum_majority(grant);
    return held >= majority && quorum_votes(grant, &any) < majority;
}

/* Ends an acquire and releases every node that granted the lock, or may have. Its nonce never takes
 * the lock again (`takes_once`), so a release that arrives late can't hit a later grant.
 *
 * For the same reason, this is the grant's first acquire. So `first_yes_ns` is 0, and nobody has
 * led on the grant. That is why we pass `node` to round_release_node(), and why the grant ends as
 * `unreported`. */
static void fail_acquire(struct round *round, bool refused) {
    struct quorum *grant = round_grant(round);
    assert(grant != nullptr);
    /* With an even number of nodes, half of them can refuse. */
    bool no = refused || quorum_is_over(grant) || round_replied(round) >= quorum_majority(grant);
    round->one_server = too_few_servers(round, grant);
    for (size_t i = 0; i < round->config.node_count; i++) {
        struct quorum_node *node = &grant->nodes[i];
        if (node->held || node->in_doubt) {
            round_release_node(round, i, grant->nonce, node);
        }
        node->held = false;
    }
    end_grant(round, grant, grant->first_yes_ns == 0);
    if (no) {
        bool ours = round->list_conflict || round->one_server;
        round_reply_no(round, ours ? REASON_STORE_REFUSED : REASON_HELD_BY_OTHER);
    } else {
        round_reply_unsure(round);
    }
    end_operation(round);
}

/* Ends an acquire or a renewal with YES. A newly acquired grant replaces the one that we held. */
static void succeed(struct round *round, int64_t now_ns, bool counting) {
    struct quorum *grant = round_grant(round);
    size_t index = (size_t)(grant - round->grants);
    round_reply_yes(round, now_ns, counting);
    if (index != round->held_grant &&
        (round->request.op == OP_ACQUIRE || !round->grants[round->held_grant].live)) {
        if (round->grants[round->held_grant].live) {
            end_grant(round, &round->grants[round->held_grant], false);
        }
        round->held_grant = index;
    }
    round->collisions = 0;
    end_operation(round);
}

/* Ends an operation without changing the grant. */
static void end_unsure(struct round *round) {
    round_reply_unsure(round);
    end_operation(round);
}

/* Ends a renewal with NO, and releases the nodes that may still have the key. */
static void lose_grant(struct round *round) {
    struct quorum *grant = round_grant(round);
    round_reply_no(round, round->list_conflict ? REASON_STORE_REFUSED : REASON_RENEWAL_REFUSED);
    if (grant->live) {
        for (size_t i = 0; i < round->config.node_count; i++) {
            if (grant->nodes[i].held || grant->nodes[i].in_doubt) {
                round_release_node(round, i, grant->nonce, nullptr);
            }
        }
        end_grant(round, grant, false);
    }
    end_operation(round);
}

/* --- Evaluating the replies so far ------------------------------------------------------------ */

/* The greatest token of the grant. If necessary, it is raised above `seen_token`, and above the
 * token of each node that has said NO in this operation. */
static uint64_t token_to_write(const struct round *round, const struct quorum *grant,
                               const struct quorum_rule *rule) {
    uint64_t token = quorum_token(grant, rule);
    if (token <= round->request.seen_token) {
        token = round->request.seen_token + 1;
    }
    for (size_t i = 0; i < round->config.node_count; i++) {
        const struct round_node *node = &round->nodes[i];
        if (node->replied && node->reply.outcome == OUTCOME_NO && node->reply.token >= token) {
            token = node->reply.token + 1;
        }
    }
    return token;
}

/* Phase 2. As in phase 1, a majority that doesn't count yet is accepted only when it is `late`. */
static void evaluate_writing(struct round *round, int64_t now_ns) {
    struct quorum *grant = round_grant(round);
    struct quorum_rule written = {.wait_ns = round->wait_ns,
                                  .open_ns = now_ns,
                                  .sent_ns = round->written_from_ns,
                                  .token = grant->token};
    struct quorum_rule counting = written;
    counting.counting = true;
    size_t awaited = awaited_nodes(round);
    bool late = now_ns >= round->soft_deadline_ns || awaited == 0;
    if (round->list_conflict && round->request.op == OP_ACQUIRE) {
        fail_acquire(round, true);
    } else if (round->list_conflict || (quorum_is_over(grant) && round->request.op == OP_RENEW)) {
        lose_grant(round);
    } else if (quorum_votes(grant, &counting) >= quorum_majority(grant)) {
        succeed(round, now_ns, true);
    } else if (quorum_votes(grant, &written) >= quorum_majority(grant) && late) {
        succeed(round, now_ns, false);
    } else if (awaited == 0 && round->request.op == OP_RENEW) {
        end_unsure(round);
    } else if (awaited == 0) {
        fail_acquire(round, false);
    }
}

static bool needs_writing(const struct round *round, const struct quorum *grant, size_t index) {
    const struct quorum_node *node = &grant->nodes[index];
    return node->held &&
           (node->token < grant->token || node->sent.boot_ns < round->written_from_ns);
}

/* Starts phase 2, once a majority holds the grant. It picks the token with token_to_write(), and
 * writes it to those of the grant's nodes that need it. */
static void start_writing(struct round *round, int64_t now_ns, const struct quorum_rule *rule) {
    struct quorum *grant = round_grant(round);
    uint64_t token = token_to_write(round, grant, rule);
    if (token > TOKEN_MAX) {
        if (round->request.op == OP_ACQUIRE) {
            fail_acquire(round, false);
        } else {
            end_unsure(round);
        }
        return;
    }
    grant->token = token;
    round->writing_back = true;
    round->ask_refused_ns = 0;
    round->object_by_ns = NEVER_NS;
    round->give_up_ns = NEVER_NS;
    round->soft_deadline_ns = now_ns + round_patience_ns(round) / SOFT_DEADLINE_SHARE;
    if (round_is_slow(round)) { /* a lease from the first phase would be too old to renew in time */
        round->written_from_ns = now_ns;
    }
    for (size_t i = 0; i < round->config.node_count; i++) {
        if (needs_writing(round, grant, i) && round->nodes[i].finished) {
            round->nodes[i].due = true;
            round->nodes[i].finished = false;
        }
    }
    evaluate_writing(round, now_ns);
}

/* Sets give_up_ns once rivals hold some nodes and a majority has replied, and returns whether that
 * time has come. Retrying is faster than waiting for silent nodes. */
static bool give_up_after_delay(struct round *round, int64_t now_ns) {
    size_t replied = 0;
    bool rivals = false;
    for (size_t i = 0; i < round->config.node_count; i++) {
        const struct round_node *node = &round->nodes[i];
        replied += node->replied ? 1 : 0;
        /* A rival has just acquired its key. An old key belongs to a leader that has crashed. */
        rivals = rivals || (node->replied && node->reply.outcome == OUTCOME_NO &&
                            node->reply.holder_nonce_known &&
                            node->reply.expires_in_ns > round->config.ttl_ns / 2);
    }
    if (!rivals || replied < round->config.node_count / 2 + 1) {
        return false;
    }
    if (round->give_up_ns == NEVER_NS) {
        round->give_up_ns = now_ns + objection_ns(round);
    }
    return now_ns >= round->give_up_ns;
}

/* Resolves a collision, in which rivals hold some nodes and we have no majority that counts. The
 * candidate with the most nodes retries, or the one with the smaller nonce in a tie. The others
 * release their nodes. */
static bool wins_collision(const struct round *round, size_t has) {
    bool collided = false;
    for (size_t i = 0; i < round->config.node_count; i++) {
        const struct round_node *node = &round->nodes[i];
        if (!node->replied || node->reply.outcome != OUTCOME_NO ||
            !node->reply.holder_nonce_known) {
            continue;
        }
        size_t others = round_held_by_same(round, i);
        bool smaller = memcmp(round->request.nonce, node->reply.holder_nonce, NONCE_BYTES) < 0;
        if (others > has || (others == has && !smaller)) {
            return false;
        }
        collided = true;
    }
    return collided;
}

/* Sets object_by_ns at the first call. Returns whether the nodes outside the majority have had time
 * to object. */
static bool await_objections(struct round *round, size_t awaited, int64_t now_ns) {
    if (round->object_by_ns == NEVER_NS) {
        round->object_by_ns = now_ns + objection_ns(round);
    }
    return awaited == 0 || now_ns >= round->object_by_ns || now_ns >= round->soft_deadline_ns;
}

/* Whether to ask the refusing nodes again, because the rivals there will release them. */
static bool retry_rivals(struct round *round, size_t has, int64_t now_ns) {
    if (now_ns >= round->soft_deadline_ns || !wins_collision(round, has)) {
        return false;
    }
    if (round->ask_refused_ns == 0) {
        /* Back off: the rival may have crashed and left its lease. */
        unsigned doublings = round->retries < RETRY_DOUBLINGS ? round->retries : RETRY_DOUBLINGS;
        round->ask_refused_ns = now_ns + (RETRY_NS << doublings);
        round->retries++;
    }
    return true;
}

/*
 * Whether an acquire that holds only `has` nodes stops waiting for a majority. Then it fails, or
 * asks the refusing nodes again. A mistake here costs time, but it never leads to a YES.
 *
 * A NO should report the holder's token, and for that a majority must show the same one. Suppose
 * that B leads with 109. Node 0 refuses us with 109, and node 1 with 112, because it has joined B's
 * grant late. We can't win any more, but we wait for node 2 to settle the token. If we hold a node
 * ourselves we don't wait for that, because a rival may need the node.
 */
static bool stops_waiting(const struct round *round, size_t has, bool late, bool gives_up) {
    size_t majority = round->config.node_count / 2 + 1;
    bool cannot_win = has + awaited_nodes(round) < majority;
    bool majority_replied = round_replied(round) >= majority; /* fewer may not show the holder */
    bool waits_for_token = has == 0 && round_common_token(round) == 0;

    /* The outcome is certain, and we know enough for the NO. */
    bool defeated = cannot_win && majority_replied && !waits_for_token;
    /* Slow nodes have had their time. We go on only if we can still win, and too few have replied
     * for a NO. */
    bool out_of_time = late && (cannot_win || majority_replied);
    /* Rivals hold some nodes, and the ones that would decide the vote are silent. */
    bool stalled = gives_up && has < majority;
    return defeated || out_of_time || stalled;
}

/* Phase 1. It goes on to phase 2 with a majority that counts. A majority that only holds the grant
 * is second best, because the candidate then has to wait for W. So we accept that only when it is
 * `late`: after the soft deadline, or when no more replies are expected. */
static void evaluate_acquire(struct round *round, int64_t now_ns) {
    struct quorum *grant = round_grant(round);
    struct quorum_rule held = {
        .wait_ns = round->wait_ns, .open_ns = now_ns, .sent_ns = round->started_ns};
    struct quorum_rule counting = held;
    counting.counting = true;
    size_t majority = quorum_majority(grant);
    size_t has = quorum_votes(grant, &held);
    size_t awaited = awaited_nodes(round);
    bool late = now_ns >= round->soft_deadline_ns || awaited == 0;
    bool gives_up = give_up_after_delay(round, now_ns);
    if (round->list_conflict) {
        fail_acquire(round, true);
    } else if (quorum_votes(grant, &counting) >= majority) {
        if (await_objections(round, awaited, now_ns)) {
            start_writing(round, now_ns, &held);
        }
    } else if (has >= majority && late) {
        /* A node that a rival releases may prove the end of the last lease, and spare us the wait.
         */
        if (!retry_rivals(round, has, now_ns)) {
            start_writing(round, now_ns, &held);
        }
    } else if (stops_waiting(round, has, late, gives_up)) {
        if (!retry_rivals(round, has, now_ns)) {
            fail_acquire(round, false);
        }
    }
}

/*
 * A renewal usually succeeds because a majority says YES to it. But YESes to different renewals
 * also add up. Suppose that three nodes have confirmed the lease at 0 s, and then replies get lost:
 *
 *     sent at   YES from   the nodes' leases count from   the candidate gets
 *     3 s       node 0     3 s, 0 s, 0 s                  UNSURE
 *     5 s       node 1     3 s, 5 s, 0 s                  YES, with `sent` at 3 s
 *
 * That YES is safe because the candidate counts its lease from the reply's `sent`, and not from the
 * start of this renewal. quorum_sent() picks a time at or after which each node of a majority was
 * sent a request that it has confirmed. So those nodes keep the key for a ttl from then.
 */
static void evaluate_renew(struct round *round, int64_t now_ns) {
    struct quorum *grant = round_grant(round);
    bool counting = grant->counted && !round->request.raise_token;
    struct quorum_rule open = {.counting = counting, .wait_ns = round->wait_ns, .open_ns = now_ns};
    struct quorum_rule fresh = open;
    fresh.sent_ns = round->started_ns;
    bool enough = quorum_votes(grant, &fresh) >= quorum_majority(grant);
    size_t awaited = awaited_nodes(round);
    struct instant sent;
    if (round->list_conflict || quorum_is_over(grant)) {
        lose_grant(round);
    } else if (round->request.raise_token) {
        /* Before leading for the first time after a wait, read all reachable records. */
        if (enough && (awaited == 0 || now_ns >= round->soft_deadline_ns)) {
            start_writing(round, now_ns, &fresh);
        } else if (awaited == 0) {
            end_unsure(round);
        }
    } else if (enough) {
        succeed(round, now_ns, counting);
    } else if (awaited == 0) {
        bool extends_lease =
            quorum_sent(grant, &open, &sent) && sent.boot_ns > grant->reported_sent.boot_ns;
        if (extends_lease) {
            succeed(round, now_ns, counting);
        } else {
            end_unsure(round);
        }
    }
}

static void evaluate_release(struct round *round, int64_t now_ns) {
    struct quorum *grant = round_grant(round);
    size_t majority = quorum_majority(grant);
    size_t replied = round_replied(round);
    size_t awaited = awaited_nodes(round);
    bool late = now_ns >= round->soft_deadline_ns;
    size_t yes = 0;
    if (awaited > 0 && !(late && replied >= majority)) {
        return;
    }
    for (size_t i = 0; i < round->config.node_count; i++) {
        yes += round->nodes[i].replied && round->nodes[i].reply.outcome == OUTCOME_YES ? 1 : 0;
    }
    if (replied < majority) {
        end_unsure(round);
        return;
    }
    if (yes > 0) {
        round_reply_yes(round, now_ns, false);
    } else {
        round_reply_no(round, REASON_RENEWAL_REFUSED);
    }
    end_grant(round, grant, false);
    end_operation(round);
}

static void evaluate_look(struct round *round, int64_t now_ns) {
    size_t majority = round->config.node_count / 2 + 1;
    size_t replied = round_replied(round);
    size_t awaited = awaited_nodes(round);
    bool late = now_ns >= round->soft_deadline_ns;
    /* A silent node must not delay a takeover, or the polls that watch the stamps. */
    bool agreed =
        (round_is_free(round) || round_is_held(round)) && await_objections(round, awaited, now_ns);
    if (awaited > 0 && !agreed && !(late && replied >= majority)) {
        return;
    }
    if (replied >= majority) {
        round_reply_no(round, REASON_HELD_BY_OTHER);
    } else {
        round_reply_unsure(round);
    }
    end_operation(round);
}

/* Completes the operation, or starts its second phase, as soon as the replies allow it. */
static void round_evaluate(struct round *round, int64_t now_ns) {
    bool acquire = round->request.op == OP_ACQUIRE;
    if (acquire && !round->request.take) {
        evaluate_look(round, now_ns);
    } else if (round->request.op == OP_RELEASE) {
        evaluate_release(round, now_ns);
    } else if (round->request.op != OP_NONE && round->writing_back) {
        evaluate_writing(round, now_ns);
    } else if (acquire) {
        evaluate_acquire(round, now_ns);
    } else if (round->request.op == OP_RENEW) {
        evaluate_renew(round, now_ns);
    }
}

/* --- Reply handlers --------------------------------------------------------------------------- */

/* Releases a node that has said YES to a grant that has already ended. If the candidate never saw a
 * YES, nobody led on it. Then the node's proof about the lease before remains true. */
static void on_late_grant(struct round *round, size_t index, const unsigned char *nonce,
                          const struct store_reply *reply, enum prior_doubt doubt) {
    unsigned slot = ended_index(round, nonce);
    struct quorum_node node = {.held = true, .proved = doubt == DOUBT_NONE, .token = reply->token};
    memcpy(node.server, reply->server, SERVER_ID_MAX);
    bool never_led = slot != ENDED_NONCES && round->unreported[slot];
    round_release_node(round, index, nonce, never_led ? &node : nullptr);
}

static void on_acquired(struct round *round, size_t index, const struct store_request *request,
                        const struct store_reply *reply, struct instant now) {
    struct round_node *node = &round->nodes[index];
    struct quorum *grant = grant_of(round, request->nonce);
    bool live = grant != nullptr && grant->live;
    if (reply->outcome == OUTCOME_YES) {
        enum prior_doubt doubt = proof_check(&node->proof, reply, round->wait_ns);
        if (live) {
            quorum_granted(grant, index, reply, doubt, now);
        } else {
            on_late_grant(round, index, request->nonce, reply, doubt);
        }
    } else if (reply->outcome == OUTCOME_NO) {
        if (live) {
            quorum_refused(grant, index, !reply->held);
        }
        /* The key in the way may be left over from a grant of our own. */
        if (reply->held && reply->holder_nonce_known && is_ended(round, reply->holder_nonce)) {
            round_release_node(round, index, reply->holder_nonce, nullptr);
        }
    } else if (request->take && reply->sent.boot_ns != 0) {
        /* The acquire was sent and got no reply, so it may have created the key, or still may. */
        if (live) {
            grant->nodes[index].in_doubt = true;
        } else {
            round_release_node(round, index, request->nonce, nullptr);
        }
    }
}

/* Whether the node's last request belongs to the current operation. */
static bool is_current(const struct round *round, const struct round_node *node) {
    return round->request.op != OP_NONE && node->pending_serial == round->serial;
}

static void on_renewed(struct round *round, size_t index, const struct store_request *request,
                       const struct store_reply *reply, struct instant now) {
    struct round_node *node = &round->nodes[index];
    struct quorum *grant = grant_of(round, request->nonce);
    if (reply->outcome == OUTCOME_UNSURE) {
        if (request->raise_token && grant != nullptr) {
            grant->nodes[index].raise_lost = true;
        }
        return;
    }
    if (grant == nullptr) {
        return;
    }
    if (reply->outcome == OUTCOME_YES) {
        const struct quorum_node *held = &grant->nodes[index];
        uint64_t known = grant->token > held->token ? grant->token : held->token;
        bool raised = request->raise_token || held->raise_lost;
        if (!raised && known != 0 && reply->token > known) {
            quorum_refused(grant, index, true); /* a late copy of the acquire took the lock again */
        }
        quorum_renewed(grant, index, reply, now);
        if (!grant->live) {
            round_release_node(round, index, request->nonce, nullptr);
        }
    } else {
        quorum_refused(grant, index, !reply->held);
        /* The majority has completed the renewal without this node. */
        bool late = !is_current(round, node) && round->request.op != OP_RELEASE;
        node->restore = node->restore || (late && !reply->held && grant->live &&
                                          grant == &round->grants[round->held_grant]);
    }
}

/* A majority has replied. If that took long, the other nodes are not late yet. */
static void measure_round_trip(struct round *round, int64_t now_ns) {
    round->round_trip_ns = now_ns - round->started_ns;
    if (round_is_slow(round) && round->request.op == OP_ACQUIRE) {
        int64_t spare_ns = (round->deadline_ns - now_ns) / 4;
        round->soft_deadline_ns =
            now_ns + (objection_ns(round) < spare_ns ? objection_ns(round) : spare_ns);
    }
}

/* Records a reply to the current operation. */
static void record_reply(struct round *round, size_t index, const struct store_reply *reply,
                         enum round_list_diff lists, int64_t now_ns) {
    struct round_node *node = &round->nodes[index];
    struct quorum *grant = round_grant(round);
    node->finished = true;
    node->failed = reply->outcome == OUTCOME_UNSURE;
    if (reply->outcome == OUTCOME_UNSURE && node->replied) {
        return; /* keep its earlier YES or NO */
    }
    node->reply = *reply;
    if (reply->outcome == OUTCOME_UNSURE) {
        return;
    }
    node->replied = true;
    if (round->round_trip_ns == 0 && round_replied(round) > round->config.node_count / 2) {
        measure_round_trip(round, now_ns);
    }
    round->warnings |= reply->warnings;
    round->warnings |= lists != LISTS_SAME ? (uint32_t)WARNING_NODE_LIST_DIFFERS : 0;
    if (lists == LISTS_EXPIRED) {
        round->list_warning_until_ns = now_ns + round->wait_ns;
    }
    round->list_conflict =
        round->list_conflict ||
        (lists == LISTS_FURTHER_APART && grant != nullptr && round->request.op != OP_RELEASE);
    if (round->writing_back && needs_writing(round, grant, index)) {
        node->due = true; /* granted late, so it still needs the token */
        node->finished = false;
    }
}

void round_on_reply(struct round *round, size_t index, const struct store_reply *reply,
                    enum round_list_diff lists, struct instant now) {
    int64_t now_ns = now.boot_ns;
    struct round_node *node = &round->nodes[index];
    struct store_request request = node->pending;
    bool current = is_current(round, node);
    assert(request.op != OP_NONE);
    node->pending.op = OP_NONE;
    if (reply->outcome != OUTCOME_UNSURE) {
        if (reply->longest_ttl_ns > round->longest_ttl_ns) {
            round->longest_ttl_ns = reply->longest_ttl_ns;
        }
        if (reply->longest_ttl_ns > round->wait_ns) {
            round->wait_ns = reply->longest_ttl_ns;
        }
    }
    if (request.op == OP_ACQUIRE) {
        on_acquired(round, index, &request, reply, now);
    } else if (request.op == OP_RENEW) {
        on_renewed(round, index, &request, reply, now);
    }
    if (reply->outcome != OUTCOME_UNSURE) {
        proof_learn(&node->proof, reply, now_ns);
    }
    if (current && !node->finished) {
        record_reply(round, index, reply, lists, now_ns);
    }
    round_evaluate(round, now_ns);
}

/* --- Timers ----------------------------------------------------------------------------------- */

static void round_retry_node(struct round_node *node) {
    node->due = true;
    node->finished = false; /* its last reply counts until the next one arrives */
}

/* Asks the nodes that refused again, because rivals are releasing them. */
static void round_retry_refused(struct round *round) {
    const struct quorum *grant = round_grant(round);
    round->ask_refused_ns = 0;
    for (size_t i = 0; i < round->config.node_count; i++) {
        struct round_node *node = &round->nodes[i];
        if (node->finished && node->replied && grant->nodes[i].refused) {
            round_retry_node(node);
        }
    }
}

/* The nodes that are still silent may be dead, so a majority may need those that have failed, or
 * have lost the key. */
static void round_resend(struct round *round, int64_t now_ns) {
    const struct quorum *grant = round_grant(round);
    bool renews = round->request.op == OP_RENEW && grant == &round->grants[round->held_grant];
    round->ask_failed_ns = now_ns + round_patience_ns(round) / RESEND_SHARE;
    for (size_t i = 0; i < round->config.node_count; i++) {
        struct round_node *node = &round->nodes[i];
        if (node->finished && node->failed) {
            round_retry_node(node);
        } else if (renews && !round->request.raise_token && grant->nodes[i].missing &&
                   node->pending.op == OP_NONE) {
            node->restore = true;
        }
    }
}

void round_tick(struct round *round, int64_t now_ns) {
    if (round->request.op == OP_NONE) {
        return;
    }
    if (now_ns >= round->ask_failed_ns && now_ns < round->deadline_ns) {
        round_resend(round, now_ns);
    }
    if (round->ask_refused_ns != 0 && now_ns >= round->ask_refused_ns &&
        now_ns < round->soft_deadline_ns) {
        round_retry_refused(round);
        /* Wait for the new replies. Evaluating the old NOs again could schedule the next retry
         * already, and double its delay. Only object_by_ns can't wait: a majority counts then, and
         * round_wake_ns() won't ask for that time again. The return never skips the deadline below,
         * because in phase 1 the soft deadline comes first. */
        if (now_ns < round->object_by_ns) {
            return;
        }
    }
    if (now_ns >= round->deadline_ns + GRACE_NS) {
        /* Give up the silent nodes. An unsent release stays due, so that end_operation() moves it
         * to the background. */
        for (size_t i = 0; i < round->config.node_count; i++) {
            round->nodes[i].finished = true;
            round->nodes[i].due = round->nodes[i].due && round->request.op == OP_RELEASE;
        }
    }
    round_evaluate(round, now_ns);
}

int64_t round_wake_ns(const struct round *round, int64_t now_ns) {
    if (round->request.op == OP_NONE) {
        return NEVER_NS;
    }
    bool patient = now_ns < round->soft_deadline_ns;
    int64_t wake_ns = patient ? round->soft_deadline_ns : round->deadline_ns + GRACE_NS;
    if (patient && round->ask_refused_ns != 0 && round->ask_refused_ns < wake_ns) {
        wake_ns = round->ask_refused_ns;
    }
    if (now_ns < round->deadline_ns && round->ask_failed_ns < round->deadline_ns &&
        round->ask_failed_ns < wake_ns) {
        wake_ns = round->ask_failed_ns;
    }
    if (round->object_by_ns > now_ns && round->object_by_ns < wake_ns) {
        wake_ns = round->object_by_ns;
    }
    if (round->give_up_ns > now_ns && round->give_up_ns < wake_ns) {
        wake_ns = round->give_up_ns;
    }
    return wake_ns;
}

/* --- Release notices -------------------------------------------------------------------------- */

/* Whether this round released the lock itself. Waking up for our own releases would be a loop. */
static bool is_ours(const struct round *round, const unsigned char *nonce) {
    static const unsigned char none[NONCE_BYTES]; /* published by hand, without a nonce */
    if (memcmp(nonce, none, NONCE_BYTES) == 0) {
        return false;
    }
    return memcmp(round->grants[0].nonce, nonce, NONCE_BYTES) == 0 ||
           memcmp(round->grants[1].nonce, nonce, NONCE_BYTES) == 0 || is_ended(round, nonce);
}

/* A rival has released this node: ask it again now instead of at the next retry. */
static void retry_now(struct round *round, size_t index) {
    struct round_node *node = &round->nodes[index];
    const struct quorum *grant = round_grant(round);
    bool retrying =
        round->request.op == OP_ACQUIRE && round->request.take && round->ask_refused_ns != 0;
    if (retrying && node->finished && node->replied && grant->nodes[index].refused) {
        round_retry_node(node);
    }
}

/* A follower's poll takes a free node for a moment. If that keeps coinciding with our renewals,
 * they never find the key missing. */
static void restore_now(struct round *round, size_t index) {
    const struct quorum *held = &round->grants[round->held_grant];
    bool renewing = round->request.op == OP_RENEW ||
                    (round->request.op == OP_NONE && round->reply.outcome == OUTCOME_YES);
    if (renewing && held->live && !held->nodes[index].held) {
        round->nodes[index].restore = true;
    }
}

bool round_on_release(struct round *round, size_t index, const unsigned char *nonce, bool *clean) {
    size_t majority = round->config.node_count / 2 + 1;
    size_t same = 0;
    size_t marked = 0;
    if (is_ours(round, nonce)) {
        return false;
    }
    retry_now(round, index);
    restore_now(round, index);
    round->notices[index].received = true;
    round->notices[index].clean = *clean;
    memcpy(round->notices[index].nonce, nonce, NONCE_BYTES);
    for (size_t i = 0; i < round->config.node_count; i++) {
        const struct round_notice *other = &round->notices[i];
        bool alike = other->received && memcmp(other->nonce, nonce, NONCE_BYTES) == 0;
        same += alike ? 1 : 0;
        marked += alike && other->clean ? 1 : 0;
    }
    *clean = marked == majority;
    return same == majority;
}

bool round_poll_reply(struct round *round, struct store_reply *reply) {
    if (!round->done) {
        return false;
    }
    round->done = false;
    *reply = round->reply;
    return true;
}

bool round_node_replied(const struct round *round, size_t node) {
    return round->nodes[node].replied;
}
