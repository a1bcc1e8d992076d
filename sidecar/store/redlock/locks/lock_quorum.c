/*
 * Why a slot of a named lock never has two holders on Redlock. This file counts the replies to one
 * round, and changes nothing.
 *
 * A slot is won if a majority of "open" nodes grants it in one round: slots_won(). Two majorities
 * share a node, and that node refuses the second rival, unless it has forgotten the first. Suppose
 * that it has, with a ttl of 10 s:
 *
 *       0 s  A wins a slot on nodes 0 and 1. It can't reach node 2.
 *       1    Node 1 restarts empty, and so has a new epoch. A can't reach it any more.
 *       1.1  B asks for the slot. Nodes 1 and 2 know nothing of A, so if both could vote, B would
 *            win. But node 1 is closed.
 *       8    A's lease ends, because no majority has renewed it.
 *      11.1  B has seen the new epoch for 10 s. Node 1 opens, and B wins.
 *
 * So any majority of open nodes includes one that refuses, for three reasons:
 *
 *  1. A holder's claims are on a majority. A round renews the lease only if a majority has "made
 *     it": lock_quorum_count(). A node refuses a request if it has missed the one before, and then
 *     gets all of the session's claims at once (replication.c).
 *  2. A node that may have lost claims has no vote until a sidecar has seen its new epoch for
 *     10 s, whatever the ttl: replication_open(). By then each holder has renewed on a majority
 * again, or has stopped. We must know before we send that a node is open. A closed node does count
 *     for renewals, so holders outlast a restart of all nodes. Short calls of `gavel lock --store`
 *     may all end too soon to restore its vote, so the first call that needs the vote waits.
 *  3. Only a majority can declare a session dead. One round shows that it has no later beat, and
 *     the next removes it: lock_quorum_witnesses(), and check_removals() in lock_txn.c.
 *
 * --mode efficiency (`even_if_closed`) gives up reason 2. Closed nodes vote, and so do those that
 * hide their identity. B can then win while A still holds the slot.
 *
 * A request that takes also raises each node's counter. The highest is the token, and a step
 * succeeds only once a majority has that: lock_quorum_has_token(). Waiters have tickets from the
 * same counters, so all nodes put them in the same order, and a split vote ends in favour of the
 * oldest.
 */
#include "store/redlock/locks/lock_quorum.h"

#include "base/minmax.h"

#include <limits.h>

/* The step that was sent to the node. Only its results are from the reply. So `open` says that we
 * knew the node to be open when we sent, and `result.open` that it was open when it answered. */
static const struct lock_step *reply_of(const struct fanout_task *task, size_t node) {
    assert((task->answered >> node & 1) != 0);
    return &task->requests[node]->locks.step;
}

struct lock_quorum lock_quorum_count(const struct fanout_task *task,
                                     const struct replication *replication,
                                     enum replication_round round) {
    const struct lock_step *step = &replication->pattern;
    /* A node that hides its identity could restart from a snapshot unnoticed. */
    struct lock_quorum quorum = {.distrusted = step->even_if_closed ? 0 : task->hidden};
    FANOUT_EACH (node, fanout_all(task->fanout)) {
        if (step->session != 0 && replication->nodes[node].removed) {
            quorum.removed |= 1U << node;
        }
    }
    FANOUT_EACH (node, task->answered & ~quorum.distrusted & ~quorum.removed) {
        const struct lock_step *reply = reply_of(task, node);
        unsigned bit = 1U << node;
        if (round == ROUND_LOOK) {
            quorum.made_it |= bit;
        } else if (reply->result.verdict == LOCK_STEP_DONE && reply->session == step->session) {
            quorum.made_it |= bit;
            /* It votes only if it was open when we sent. If it has opened since, the other votes
             * may be from before its loss, so it has to wait for the next round. */
            if (reply->open || step->even_if_closed) {
                quorum.voting |= bit;
            } else if (reply->result.open) {
                quorum.behind |= bit;
            }
        } else if (reply->result.verdict == LOCK_STEP_FULL) {
            quorum.full |= bit;
        } else if (reply->result.verdict != LOCK_STEP_STALE) {
            quorum.behind |= bit;
        }
    }
    return quorum;
}

const struct lock_change *lock_quorum_result(const struct fanout_task *task, size_t node,
                                             const struct claim *claim) {
    const struct lock_step *reply = reply_of(task, node);
    assert(claim->index < reply->change_count);
    return &reply->changes[claim->index];
}

static uint64_t slots_won(const struct fanout_task *task, unsigned voting,
                          const struct claim *claim) {
    uint64_t won = 0;
    for (unsigned slot = 0; slot < claim->wish.slots && slot_count(won) < claim->wish.take;
         slot++) {
        uint64_t bit = UINT64_C(1) << slot;
        unsigned granting = 0;
        FANOUT_EACH (node, voting) {
            if ((lock_quorum_result(task, node, claim)->held & ~claim->wish.keep & bit) != 0) {
                granting |= 1U << node;
            }
        }
        if (fanout_is_majority(task, granting)) {
            won |= bit;
        }
    }
    return won;
}

struct claim_count lock_quorum_count_claim(const struct fanout_task *task, unsigned voting,
                                           const struct claim *claim) {
    struct claim_count count = {.won = slots_won(task, voting, claim), .ahead = UINT_MAX};
    unsigned damaged = 0;
    unsigned differing = 0;
    FANOUT_EACH (node, voting) {
        const struct lock_change *result = lock_quorum_result(task, node, claim);
        uint64_t strays = result->held & ~claim->wish.keep & ~count.won;
        count.token = count.won != 0 ? max_u64(count.token, reply_of(task, node)->result.token) : 0;
        if (strays != 0) {
            count.strays |= 1U << node;
        }
        if (result->result == LOCK_DAMAGED) {
            damaged |= 1U << node;
            continue;
        }
        if (result->result == LOCK_OTHER_SLOTS) {
            differing |= 1U << node;
            count.other_slots = result->other_slots;
        }
        /* If only a suspect keeps one node from granting, the call must wait for its removal. */
        count.ahead = (unsigned)min_size(count.ahead, result->ahead);
    }
    if (!fanout_is_majority(task, voting & ~damaged)) {
        count.result = LOCK_DAMAGED;
    } else if (fanout_is_majority(task, differing)) {
        count.result = LOCK_OTHER_SLOTS;
    }
    return count;
}

bool lock_quorum_has_token(const struct fanout_task *task, unsigned made_it, uint64_t token) {
    unsigned storing = 0;
    FANOUT_EACH (node, made_it) {
        if (reply_of(task, node)->result.token >= token) {
            storing |= 1U << node;
        }
    }
    return fanout_is_majority(task, storing);
}

unsigned lock_quorum_witnesses(const struct fanout_task *task,
                               const struct replication *replication, unsigned surveyed,
                               int64_t lease_ms) {
    unsigned set = 0;
    FANOUT_EACH (node, surveyed) {
        int64_t watched_ns = task->sent_ns - replication->nodes[node].seen_ns;
        if (reply_of(task, node)->open || watched_ns >= lease_ms * NS_PER_MS) {
            set |= 1U << node;
        }
    }
    return set;
}
