/*
 * What a job's record is on Redlock, after the nodes have answered a read. This file changes
 * nothing. caspaxos.c acts on the result.
 *
 * Suppose that A writes the text x to three nodes, and later y to nodes 0 and 1. Then node 1
 * restarts empty, and B reads. Nodes 1 and 2 are a majority, but one has forgotten y, and the
 * other never had it. If B trusted x, a job could run twice.
 *
 *     B hears from   the record is known to   so B reports
 *     0, 1 and 2     0 and 2, a majority      y, once it has written that again
 *     1 and 2        only 2                   x with a loss mark; the job acts as after a failover
 *
 *  - A node "knows" a record if it has accepted a text since it last may have lost data. If a
 *    majority knows it, only these nodes count. The text is the one with the highest ballot.
 *  - If no majority knows the record, later texts may be lost. All nodes count then, and the text
 *    gets a loss mark. A node that refuses writes is no part of that majority while the others can
 *    form one. That can only add a loss mark.
 *  - While the text has a loss mark, one that supersedes it is taken from any cell, whatever its
 *    ballot, with a new mark. For a job, that is an ended run for a later due time, or any run if
 *    the text is the empty record. So a silent node that returns within a ttl keeps such a run from
 *    being repeated.
 *  - If the record exists, a newer text from sidecars that use a node alone is taken too, with a
 *    loss mark.
 *  - Nodes that hide their identity could restart unnoticed, so they are left out. If the others
 *    are no majority, we use them after all. The reply then names no server, so the job waits as
 *    after a failover. A text that we write then is stored without the node's incarnation. So once
 *    a majority shows its identity again, no node knows that text.
 */
#include "store/redlock/jobs/caspaxos_read.h"

#include "base/minmax.h"

static unsigned named_nodes(const struct fanout_task *task) {
    return task->answered & ~task->hidden;
}

bool caspaxos_read_is_anonymous(const struct fanout_task *task) {
    return !fanout_is_majority(task, named_nodes(task));
}

/* A node whose memory or disk is full still answers reads. If a majority knew the record only with
 * such a node, no write could ever get its votes. So that node is left out, as if it were down,
 * provided that the others can write. */
static bool is_known(const struct caspaxos_read *seen) {
    if (fanout_is_majority(seen->task, seen->writable)) {
        return fanout_is_majority(seen->task, seen->knowing & seen->writable);
    }
    return fanout_is_majority(seen->task, seen->knowing);
}

void caspaxos_read_init(struct caspaxos_read *seen, const struct fanout_task *task,
                        const size_t *index) {
    bool anonymous = caspaxos_read_is_anonymous(task);
    *seen = (struct caspaxos_read){.task = task,
                                   .heard = anonymous ? task->answered : named_nodes(task)};
    FANOUT_EACH (node, task->answered) {
        const struct fanout_request *reply = task->requests[node];
        const struct node_cell *stored = &reply->records.cells[index[node]];
        bool found = reply->records.batch.records[index[node]].result == RECORD_FOUND;
        struct acceptor *cell = &seen->cells[node];
        seen->plain[node] = stored->plain;
        if ((seen->heard >> node & 1) == 0 || !found || !acceptor_parse(stored->found, cell)) {
            continue;
        }
        seen->readable |= 1U << node;
        seen->promised = max_u64(seen->promised, cell->promised);
        seen->writable |=
            task->fanout->now_ns >= task->fanout->nodes[node].read_only_ns ? 1U << node : 0;
        if (anonymous ? cell->accepted != 0 : cell->incarnation == reply->incarnation) {
            seen->knowing |= 1U << node;
        }
    }
    seen->sure = is_known(seen);
    seen->counting = seen->sure ? seen->knowing : seen->readable;
    FANOUT_EACH (node, seen->counting) {
        if (seen->cells[node].accepted > seen->best.accepted) {
            seen->best = seen->cells[node];
            seen->agreeing = 0;
        }
        if (seen->cells[node].accepted == seen->best.accepted) {
            seen->agreeing |= 1U << node;
        }
    }
}

/* After a loss, the highest ballot may belong to a text that was written while the only node with
 * the last run was silent. Returns that node's text, or NULL. */
static const char *find_lost_text(const struct record_rules *rules,
                                  const struct caspaxos_read *seen) {
    const char *found = nullptr;
    FANOUT_EACH (node, seen->readable & ~seen->agreeing) {
        const char *text = seen->cells[node].text;
        if (text == nullptr || !rules->supersedes(text, seen->best.text)) {
            continue;
        }
        if (found == nullptr || rules->is_newer(text, found)) {
            found = text;
        }
    }
    if (found != nullptr && seen->sure && rules->is_sure(seen->best.text, FANOUT_SERVER)) {
        return nullptr; /* a run has started since any loss, and must keep its record */
    }
    return found;
}

const char *caspaxos_read_choose_text(const struct caspaxos_read *seen,
                                      const struct record_rules *rules, bool *doubtful) {
    const char *text = seen->best.text;
    if (rules == nullptr || text == nullptr) {
        return text;
    }
    *doubtful = !seen->sure;
    const char *lost = find_lost_text(rules, seen);
    if (lost != nullptr) {
        text = lost;
        *doubtful = true;
    }
    FANOUT_EACH (node, seen->task->answered) {
        const char *plain = seen->plain[node];
        if (plain != nullptr && rules->is_newer(plain, text)) {
            text = plain;
            *doubtful = true;
        }
    }
    return text;
}

bool caspaxos_read_has_rival(const struct caspaxos_read *seen, uint64_t our_ballot) {
    FANOUT_EACH (node, seen->readable) {
        uint64_t ballot = seen->cells[node].promised;
        unsigned promising = 0;
        if (ballot == seen->cells[node].accepted || ballot == our_ballot) {
            continue;
        }
        FANOUT_EACH (other, seen->readable) {
            promising |= seen->cells[other].promised == ballot ? 1U << other : 0;
        }
        if (fanout_is_majority(seen->task, promising)) {
            return true;
        }
    }
    return false;
}
