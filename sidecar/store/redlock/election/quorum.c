#include "store/redlock/election/quorum.h"

#include "election/proof.h"

#include <assert.h>
#include <string.h>

void quorum_init(struct quorum *quorum, size_t count, int64_t good_for_ns,
                 const unsigned char *nonce) {
    assert(count > 0 && count <= QUORUM_NODES_MAX && good_for_ns > 0);
    memset(quorum, 0, sizeof *quorum);
    quorum->count = count;
    quorum->good_for_ns = good_for_ns;
    quorum->live = true;
    memcpy(quorum->nonce, nonce, NONCE_BYTES);
}

size_t quorum_majority(const struct quorum *quorum) {
    return quorum->count / 2 + 1;
}

/* Whether the same server has held the grant without a gap, so that its proof is still valid. */
static bool continues_lease(const struct quorum *quorum, const struct quorum_node *node,
                            const struct store_reply *reply) {
    bool same = !server_has_changed(node->server, reply->server);
    return node->held && same && reply->sent.boot_ns - node->sent.boot_ns < quorum->good_for_ns;
}

/* Whether a lease that counts from `sent` still runs. Only REALTIME shows the pause of a virtual
 * machine. */
static bool still_runs(const struct quorum *quorum, struct instant sent, struct instant now) {
    return now.boot_ns - sent.boot_ns < quorum->good_for_ns &&
           now.real_ns - sent.real_ns < quorum->good_for_ns;
}

static void record_yes(struct quorum_node *node, const struct store_reply *reply) {
    node->held = true;
    node->refused = false;
    node->missing = false;
    node->token = reply->token;
    if (reply->sent.boot_ns > node->sent.boot_ns) {
        node->sent = reply->sent;
    }
    memcpy(node->server, reply->server, SERVER_ID_MAX);
}

static void start_lease(struct quorum_node *node, enum prior_doubt doubt, int64_t arrived_ns) {
    node->granted_ns = arrived_ns;
    node->proved = doubt == DOUBT_NONE;
    node->doubt = doubt;
    memset(&node->sent, 0, sizeof node->sent);
}

/*
 * A node that grants the lock after our token was chosen has had no say in it. Its proof may be
 * about a leader with a greater token, and if it counted at once, our token would fall below that.
 * During the acquire, the node's record tells. Later there can be no such leader for as long as our
 * own lease runs.
 */
static bool may_follow_a_later_leader(const struct quorum *quorum, const struct store_reply *reply,
                                      struct instant arrived) {
    if (quorum->first_yes_ns != 0) {
        return !still_runs(quorum, quorum->reported_sent, arrived);
    }
    if (quorum->token == 0) {
        return false;
    }
    return reply->prior_token == 0 || reply->prior_token >= quorum->token;
}

void quorum_granted(struct quorum *quorum, size_t index, const struct store_reply *reply,
                    enum prior_doubt doubt, struct instant arrived) {
    struct quorum_node *node = &quorum->nodes[index];
    assert(index < quorum->count && reply->outcome == OUTCOME_YES);
    if (doubt == DOUBT_NONE && may_follow_a_later_leader(quorum, reply, arrived)) {
        doubt = DOUBT_TOKEN_BEHIND;
    }
    if (!continues_lease(quorum, node, reply) || reply->token != node->token ||
        !still_runs(quorum, node->sent, arrived)) {
        start_lease(node, doubt, arrived.boot_ns);
        node->prior_expired = reply->prior == PRIOR_END;
        node->prior_clean = reply->prior == PRIOR_CLEAN;
        node->prior_token = reply->prior_token;
    }
    record_yes(node, reply);
}

/*
 * A renewal never creates the key, so its YES usually proves that the key was there all the time.
 * On a node in doubt it doesn't. Our key may have expired, a rival may have counted the node, and
 * after a flush our late restore may have brought the key back. So there the YES must arrive while
 * the last one is still good, because until then no rival can count the node.
 */
void quorum_renewed(struct quorum *quorum, size_t index, const struct store_reply *reply,
                    struct instant arrived) {
    struct quorum_node *node = &quorum->nodes[index];
    assert(index < quorum->count && reply->outcome == OUTCOME_YES);
    bool may_be_back = node->in_doubt && !still_runs(quorum, node->sent, arrived);
    if (!continues_lease(quorum, node, reply) || reply->token < node->token || may_be_back) {
        start_lease(node, DOUBT_NO_RECORD, arrived.boot_ns);
    }
    record_yes(node, reply);
}

void quorum_refused(struct quorum *quorum, size_t index, bool missing) {
    struct quorum_node *node = &quorum->nodes[index];
    node->held = false;
    node->refused = true;
    node->missing = missing;
}

bool quorum_counts(const struct quorum_node *node, int64_t wait_ns) {
    return node->held && (node->proved || node->sent.boot_ns >= node->granted_ns + wait_ns);
}

static bool matches(const struct quorum *quorum, const struct quorum_node *node,
                    const struct quorum_rule *rule) {
    return node->held && (!rule->counting || quorum_counts(node, rule->wait_ns)) &&
           node->sent.boot_ns + quorum->good_for_ns > rule->open_ns &&
           node->sent.boot_ns >= rule->sent_ns && node->token >= rule->token;
}

/* Compares the run_id of "run_id:replication_id", which identifies the process. */
static bool is_one_server(const char *a, const char *b) {
    for (int i = 0; i < SERVER_ID_MAX; i++) {
        bool a_ends = a[i] == '\0' || a[i] == ':';
        bool b_ends = b[i] == '\0' || b[i] == ':';
        if (a_ends || b_ends) {
            return a_ends && b_ends;
        }
        if (a[i] != b[i]) {
            return false;
        }
    }
    return true;
}

static bool has_colon(const char *server) {
    size_t i = 0;
    while (i < SERVER_ID_MAX && server[i] != '\0' && server[i] != ':') {
        i++;
    }
    return i < SERVER_ID_MAX && server[i] == ':';
}

/* Whether `a` may be the server `b`, which hides its identity but has an id. Only ids have no
 * colon. */
static bool may_be_hidden(const char *a, const char *b) {
    return a[0] == '\0' && b[0] != '\0' && !has_colon(b);
}

/* Whether another node already votes for the same server. The one with the newest YES votes. */
static bool is_duplicate(const struct quorum *quorum, size_t index,
                         const struct quorum_rule *rule) {
    const struct quorum_node *node = &quorum->nodes[index];
    for (size_t i = 0; i < quorum->count; i++) {
        const struct quorum_node *other = &quorum->nodes[i];
        if (i == index || !matches(quorum, other, rule)) {
            continue;
        }
        if (may_be_hidden(node->server, other->server)) {
            return true;
        }
        if (!is_one_server(node->server, other->server)) {
            continue;
        }
        bool later = other->sent.boot_ns > node->sent.boot_ns;
        if (later || (other->sent.boot_ns == node->sent.boot_ns && i < index)) {
            return true;
        }
    }
    return false;
}

static bool votes(const struct quorum *quorum, size_t index, const struct quorum_rule *rule) {
    return matches(quorum, &quorum->nodes[index], rule) && !is_duplicate(quorum, index, rule);
}

size_t quorum_votes(const struct quorum *quorum, const struct quorum_rule *rule) {
    size_t found = 0;
    for (size_t i = 0; i < quorum->count; i++) {
        found += votes(quorum, i, rule) ? 1 : 0;
    }
    return found;
}

bool quorum_sent(const struct quorum *quorum, const struct quorum_rule *rule,
                 struct instant *sent) {
    struct instant latest[QUORUM_NODES_MAX];
    size_t found = 0;
    for (size_t i = 0; i < quorum->count; i++) {
        if (!votes(quorum, i, rule)) {
            continue;
        }
        size_t at = found++;
        for (; at > 0 && latest[at - 1].boot_ns < quorum->nodes[i].sent.boot_ns; at--) {
            latest[at] = latest[at - 1];
        }
        latest[at] = quorum->nodes[i].sent;
    }
    if (found < quorum_majority(quorum)) {
        return false;
    }
    *sent = latest[quorum_majority(quorum) - 1];
    return true;
}

bool quorum_is_over(const struct quorum *quorum) {
    size_t refused = 0;
    for (size_t i = 0; i < quorum->count; i++) {
        refused += quorum->nodes[i].refused ? 1 : 0;
    }
    return quorum->count - refused < quorum_majority(quorum);
}

uint64_t quorum_token(const struct quorum *quorum, const struct quorum_rule *rule) {
    uint64_t token = 0;
    for (size_t i = 0; i < quorum->count; i++) {
        const struct quorum_node *node = &quorum->nodes[i];
        if (matches(quorum, node, rule) && node->token > token) {
            token = node->token;
        }
    }
    return token;
}

int64_t quorum_counts_from(const struct quorum *quorum, int64_t wait_ns) {
    int64_t from_ns[QUORUM_NODES_MAX];
    const struct quorum_rule any = {.counting = false};
    size_t found = 0;
    for (size_t i = 0; i < quorum->count; i++) {
        const struct quorum_node *node = &quorum->nodes[i];
        if (!votes(quorum, i, &any)) {
            continue;
        }
        int64_t this_ns = quorum_counts(node, wait_ns) ? 0 : node->granted_ns + wait_ns;
        size_t at = found++;
        for (; at > 0 && from_ns[at - 1] > this_ns; at--) {
            from_ns[at] = from_ns[at - 1];
        }
        from_ns[at] = this_ns;
    }
    return found < quorum_majority(quorum) ? NEVER_NS : from_ns[quorum_majority(quorum) - 1];
}

enum prior_doubt quorum_doubt(const struct quorum *quorum) {
    for (size_t i = 0; i < quorum->count; i++) {
        const struct quorum_node *node = &quorum->nodes[i];
        if (node->held && !node->proved && node->doubt != DOUBT_NONE) {
            return node->doubt;
        }
    }
    return DOUBT_NONE;
}

/* Rivals that lose a vote leave clean marks and greater tokens behind. So the node with the least
 * token knows best how the last leader ended. Its release need not have marked every node. */
static bool knows_better(const struct quorum_node *node, const struct quorum_node *other) {
    if (!node->prior_clean && !node->prior_expired) {
        return false; /* its record is behind, or from another server */
    }
    return other == nullptr || node->prior_token < other->prior_token ||
           (node->prior_token == other->prior_token && node->prior_clean);
}

void quorum_set_prior(const struct quorum *quorum, bool counting, struct store_reply *reply) {
    const struct quorum_node *best = nullptr;
    reply->prior_token = 0;
    for (size_t i = 0; i < quorum->count; i++) {
        const struct quorum_node *node = &quorum->nodes[i];
        if (!node->held || node->prior_token == 0) {
            continue;
        }
        if (reply->prior_token == 0 || node->prior_token < reply->prior_token) {
            reply->prior_token = node->prior_token;
        }
        best = knows_better(node, best) ? node : best;
    }
    reply->prior_expired = best != nullptr && best->prior_expired;
    enum prior proved = reply->prior_expired ? PRIOR_WATCHED : PRIOR_CLEAN;
    reply->prior = counting ? proved : PRIOR_NONE;
}
