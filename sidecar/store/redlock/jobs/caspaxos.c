/*
 * The records of jobs on Redlock. Each is a register as in CASPaxos, and this file takes one batch
 * through its phases. caspaxos_read.c says what a record is after a read.
 *
 * Two sidecars may claim a job at once. With a plain write to each node, each could get some of the
 * nodes, and a later reader could not tell who had won. So each write has a rising number, its
 * "ballot". Suppose that A replaces the text x by y. Each node's cell is "5 5 x": the ballot that
 * it has promised, the one that it has accepted, and the text.
 *
 *     phase     A asks each node to          then, with a majority of the nodes that count
 *     read      read the cell                x is the expected text, so A picks the ballot 9
 *     promise   replace "5 5 x" by "9 5 x"   no writer with an older ballot can finish any more
 *     accept    replace "9 5 x" by "9 9 y"   the record is reported as written
 *
 * The nodes know nothing of ballots. They only compare and swap (cells.lua). So if B's promise gets
 * in between, A's next swap fails there. If that costs A its majority, it reads again. A ballot is
 * above all that were read, and at least the nodes' clock.
 *
 * A text that was read is "settled" if a majority has its ballot and it needs no new loss mark.
 * Otherwise it is written again before it is reported. To keep loss marks rare, a reader also
 * writes the record again if a writable node lacks it.
 *
 * The records of a batch share the phases. Each has a `plan`, whose `need` says what comes next:
 *
 *     need    becomes   if
 *     READ    WRITE     the caller's change applies
 *             WRITE     the text is not settled, and has yet to be reported
 *             WRITE     it is settled, but a writable node lacks it (a "repair", 3 times)
 *             SWEEP     the record is deleted, all nodes have answered and are writable, and none
 *                       has a text or a later promise
 *             WRITE     the same, but a node has a text or a later promise (also a repair)
 *             READ      it would be WRITE, but a rival is between promise and accept (3 times)
 *             NOTHING   otherwise
 *     WRITE   READ      a phase has no majority, or a repair or a sweep may be left
 *             NOTHING   otherwise, after the accept
 *     SWEEP   NOTHING   always. It deletes the cells, in the phase of the promises
 *
 * A record's first result stands, and later phases only tidy up. But the caller gets its reply only
 * when no record needs anything, when too few nodes answer, or at the deadline.
 *
 * Writes and polls wait for a slow node, because only a node that has answered the read can be
 * written to. Other reads stop waiting for nodes that have already proved slow, once a majority
 * knows the record and agrees.
 */
#include "store/redlock/jobs/caspaxos.h"

#include "base/memory.h"
#include "base/minmax.h"
#include "base/text.h"
#include "store/redlock/jobs/caspaxos_read.h"

#include <string.h>

constexpr int RANDOM_BITS = 10; /* of a ballot, below the microseconds */
constexpr int PAUSE_SHARE = 16; /* of the timeout, at most */
constexpr int REPAIRS_MAX = 3;
constexpr int YIELDS_MAX = 3;
constexpr int KEY_SIZE = 160;

enum phase { PHASE_READ, PHASE_PROMISE, PHASE_ACCEPT, PHASE_PAUSE };

/* Which phases a record takes part in next: the read, the promise and then the accept, the promise
 * alone, or none. The batch is in one phase at a time, and finishes its writes before it reads. */
enum need { NEED_READ, NEED_WRITE, NEED_SWEEP, NEED_NOTHING };

struct value {
    bool exists;
    char text[STORE_RECORD_TEXT_MAX + 1];
};

struct plan {
    struct store_record *record;
    enum need need;
    unsigned repairs, yields;
    struct value found; /* the memory of record->found */

    /* What the record is to be, as planned after each read: the caller's text if `replaces`, and
     * otherwise the text that was read, perhaps with a new loss mark. The accept writes it, and
     * report() gives it to the caller as `found` unless it is the caller's own. */
    struct value proposal;

    /* The write. */
    uint64_t ballot;
    unsigned nodes;    /* that get it */
    unsigned counting; /* ... and count */
    bool replaces;     /* it is the caller's change */
    bool rereads;      /* a repair or a sweep may be left afterwards */

    /* A request has only the records that take part in its phase on its node. prepare() notes here
     * where it has last put this record for each node. The reply has it in the same place. */
    size_t index[QUORUM_NODES_MAX];
};

struct batch_task {
    struct fanout_task task;
    struct store_batch *batch;
    struct store_event success;
    char key[KEY_SIZE];
    enum phase phase;
    unsigned defeats;
    bool anonymous; /* the last read had no majority that shows its identity */
    uint32_t incarnations[QUORUM_NODES_MAX]; /* in that read */
    struct plan plans[];
};

static void set_value(struct value *value, const char *text) {
    value->exists = text != nullptr;
    if (text != nullptr) {
        assert(strlen(text) < sizeof value->text);
        memcpy(value->text, text, strlen(text) + 1);
    }
}

static const char *text_of(const struct value *value) {
    return value->exists ? value->text : nullptr;
}

/* The first result stands. Later rounds only tidy up. */
static void report(struct batch_task *work, struct plan *plan) {
    if (plan->record->result != RECORD_UNKNOWN) {
        return;
    }
    plan->found = plan->proposal;
    plan->record->result = plan->replaces ? RECORD_WRITTEN : RECORD_FOUND;
    plan->record->found = plan->replaces ? nullptr : text_of(&plan->found);
    if (work->anonymous) {
        work->success.reply.server[0] = '\0';
    }
}

/* --- Requests --------------------------------------------------------------------------------- */

static bool is_part(const struct plan *plan, enum phase phase, size_t node) {
    if (phase == PHASE_READ) {
        return plan->need == NEED_READ;
    }
    return (plan->need == NEED_WRITE || plan->need == NEED_SWEEP) && (plan->nodes >> node & 1) != 0;
}

static struct node_cell next_write(const struct batch_task *work, const struct plan *plan,
                                   enum phase phase, size_t node) {
    const struct node_cell *last = &work->task.requests[node]->records.cells[plan->index[node]];
    const char *expected = phase == PHASE_PROMISE ? last->found : last->text;
    struct node_cell write = {.expected = expected != nullptr ? memory_text(expected) : nullptr};
    struct acceptor cell = {.accepted = plan->ballot,
                            .incarnation = work->anonymous ? 0 : work->incarnations[node],
                            .text = text_of(&plan->proposal)};
    if (phase == PHASE_PROMISE) {
        (void)acceptor_parse(expected, &cell);
    }
    cell.promised = plan->ballot;
    if (plan->need == NEED_WRITE) {
        write.text = acceptor_format(&cell);
    }
    return write;
}

/* NULL: this node gets none. */
static struct fanout_request *prepare(struct batch_task *work, enum phase phase, size_t node) {
    size_t count = 0;
    for (size_t i = 0; i < work->batch->count; i++) {
        count += is_part(&work->plans[i], phase, node);
    }
    struct fanout_request *request = count > 0 ? fanout_prepare(work->task.fanout, node) : nullptr;
    if (request == nullptr) {
        return nullptr;
    }
    struct store_batch *batch = &request->records.batch;
    *batch = (struct store_batch){.election = work->batch->election,
                                  .timeout_ns = work->batch->timeout_ns,
                                  .patience_ns = work->batch->patience_ns,
                                  .records = memory_zeroed(count, sizeof *batch->records)};
    request->is_batch = true;
    request->records.cells = memory_zeroed(count, sizeof *request->records.cells);
    request->names = memory_grow(nullptr, count, STORE_RECORD_NAME_MAX + 1);
    char *name = request->names;
    for (size_t i = 0; i < work->batch->count; i++) {
        struct plan *plan = &work->plans[i];
        if (!is_part(plan, phase, node)) {
            continue;
        }
        batch->records[batch->count].name = name;
        name = stpcpy(name, plan->record->name) + 1;
        if (phase != PHASE_READ) {
            batch->records[batch->count].replace = true;
            request->records.cells[batch->count] = next_write(work, plan, phase, node);
        }
        plan->index[node] = batch->count++; /* only now: next_write() needs the old one */
    }
    return request;
}

/* A slow node gets the accept right behind its promise, so nobody has to wait for it. Each swap
 * expects the cell of the phase before, which next_write() finds in the last round's requests. So
 * all new requests must be prepared before fanout_begin_round() frees those. */
static void send_phase(struct batch_task *work, enum phase phase) {
    struct fanout_task *task = &work->task;
    struct fanout_request *requests[QUORUM_NODES_MAX] = {nullptr};
    unsigned nodes =
        phase == PHASE_READ ? fanout_all(task->fanout) : task->answered | task->pending;
    FANOUT_EACH (node, nodes) {
        requests[node] = prepare(work, phase, node);
    }
    fanout_begin_round(task);
    work->phase = phase;
    FANOUT_EACH (node, nodes) {
        if (requests[node] != nullptr) {
            fanout_send(requests[node], task);
        }
    }
}

/* --- After a read ----------------------------------------------------------------------------- */

/* For a record that needs no write to be reported. If each read tried to repair a read-only node,
 * the readers would keep defeating the writers. */
static enum need plan_tidying(const struct batch_task *work, struct plan *plan,
                              const struct caspaxos_read *seen) {
    if (plan->repairs++ >= REPAIRS_MAX) {
        return NEED_NOTHING;
    }
    if (plan->proposal.exists) {
        return (seen->writable & ~seen->knowing) == 0 ? NEED_NOTHING : NEED_WRITE;
    }
    if (seen->best.accepted == 0 || seen->writable != fanout_all(work->task.fanout)) {
        return NEED_NOTHING;
    }
    FANOUT_EACH (node, seen->readable) {
        if (seen->cells[node].text != nullptr || seen->cells[node].promised > seen->best.accepted) {
            return NEED_WRITE;
        }
    }
    return NEED_SWEEP;
}

static void report_damage(struct batch_task *work, struct plan *plan, unsigned damaged) {
    plan->need = NEED_NOTHING;
    if (plan->record->result == RECORD_UNKNOWN) {
        plan->record->result = RECORD_DAMAGED;
        work->success.text[0] = '\0';
        text_append(work->success.text, sizeof work->success.text,
                    "field %s of %s on %s was not written by gavel: delete it", plan->record->name,
                    work->key, work->task.fanout->list->names[fanout_next(damaged, 0)]);
    }
}

static void plan_record(struct batch_task *work, struct plan *plan) {
    const struct store_record *record = plan->record;
    struct fanout *fanout = work->task.fanout;
    struct caspaxos_read seen;
    caspaxos_read_init(&seen, &work->task, plan->index);
    if (!fanout_is_majority(&work->task, seen.readable)) {
        report_damage(work, plan, seen.heard & ~seen.readable);
        return;
    }
    bool altered = false;
    set_value(&plan->proposal, caspaxos_read_choose_text(&seen, work->batch->rules, &altered));
    if (altered) {
        work->batch->rules->mark_loss(plan->proposal.text,
                                      (uint32_t)fanout_random(fanout, UINT32_MAX) + 1);
    }
    /* Jobs never trust a missing record, so that answer needs no majority that knows it. */
    bool stands = seen.sure ? !altered && fanout_is_majority(&work->task, seen.agreeing)
                            : !plan->proposal.exists;
    plan->replaces = record->replace && record->result == RECORD_UNKNOWN &&
                     store_record_is_same(text_of(&plan->proposal), record->expected);
    plan->nodes = seen.readable;
    plan->counting = seen.counting;
    if (plan->replaces) {
        set_value(&plan->proposal, record->text);
        plan->need = NEED_WRITE;
    } else if (stands) {
        report(work, plan);
        plan->need = plan_tidying(work, plan, &seen);
    } else { /* the text is not settled, so write it again if it has yet to be reported */
        plan->need = record->result == RECORD_UNKNOWN ? NEED_WRITE : NEED_NOTHING;
    }
    if (plan->need == NEED_WRITE && plan->yields < YIELDS_MAX &&
        caspaxos_read_has_rival(&seen, plan->ballot)) {
        plan->yields++;
        plan->need = NEED_READ;
    } else if (plan->need == NEED_WRITE) {
        /* After a loss, only the clock puts us above a ballot on a node that is silent now. */
        uint64_t time =
            max_u64((seen.promised >> RANDOM_BITS) + 1, (uint64_t)fanout_clock_us(fanout));
        plan->ballot = time << RANDOM_BITS | fanout_random(fanout, 1U << RANDOM_BITS);
        plan->rereads = !plan->proposal.exists || seen.knowing != seen.readable;
    }
}

/* Whether a majority that shows its identity already knows each record and agrees on it, and no
 * record is to be replaced. This doesn't check whether a text needs a new loss mark. */
static bool is_settled(const struct batch_task *work) {
    for (size_t i = 0; i < work->batch->count; i++) {
        const struct plan *plan = &work->plans[i];
        struct caspaxos_read seen;
        if (plan->need != NEED_READ || plan->record->replace) {
            return false;
        }
        caspaxos_read_init(&seen, &work->task, plan->index);
        if (!seen.sure || !fanout_is_majority(&work->task, seen.agreeing)) {
            return false;
        }
    }
    return !caspaxos_read_is_anonymous(&work->task);
}

/* Only a node that has answered the read can get the write or a repair. And without a slow node, a
 * read might find no majority that knows the record. */
static bool waits_for_reads(struct batch_task *work) {
    struct fanout_task *task = &work->task;
    unsigned spared = 0;
    if (task->slow != 0 && work->batch->is_extra && is_settled(work)) {
        spared = task->slow;
    }
    return fanout_waits(task, task->answered, work->batch->patience_ns, spared);
}

static void after_read(struct batch_task *work) {
    work->anonymous = caspaxos_read_is_anonymous(&work->task);
    FANOUT_EACH (node, work->task.answered) {
        work->incarnations[node] = work->task.requests[node]->incarnation;
    }
    for (size_t i = 0; i < work->batch->count; i++) {
        if (work->plans[i].need == NEED_READ) {
            plan_record(work, &work->plans[i]);
        }
    }
}

/* --- After a write ---------------------------------------------------------------------------- */

static unsigned votes_for(const struct batch_task *work, const struct plan *plan) {
    unsigned votes = 0;
    FANOUT_EACH (node, work->task.answered & plan->counting) {
        const struct fanout_request *reply = work->task.requests[node];
        bool same = reply->incarnation == work->incarnations[node];
        if (same && reply->records.batch.records[plan->index[node]].result == RECORD_WRITTEN) {
            votes |= 1U << node;
        }
    }
    return votes;
}

static bool waits_for_writes(struct batch_task *work) {
    struct fanout_task *task = &work->task;
    for (size_t i = 0; i < work->batch->count; i++) {
        const struct plan *plan = &work->plans[i];
        if (plan->need == NEED_WRITE && !fanout_is_majority(task, votes_for(work, plan))) {
            return fanout_waits(task, task->answered, work->batch->patience_ns, 0);
        }
    }
    return fanout_waits(task, task->answered, 0, 0) && !fanout_is_majority(task, task->answered);
}

/* Returns whether all writes have succeeded. */
static bool after_write(struct batch_task *work) {
    bool all = true;
    for (size_t i = 0; i < work->batch->count; i++) {
        struct plan *plan = &work->plans[i];
        if (plan->need == NEED_SWEEP) {
            plan->need = NEED_NOTHING;
        } else if (plan->need == NEED_WRITE &&
                   !fanout_is_majority(&work->task, votes_for(work, plan))) {
            plan->need = NEED_READ;
            all = false;
        } else if (plan->need == NEED_WRITE && work->phase == PHASE_ACCEPT) {
            report(work, plan);
            plan->need = plan->rereads ? NEED_READ : NEED_NOTHING;
        }
    }
    return all;
}

/* --- The batch -------------------------------------------------------------------------------- */

static bool any_needs(const struct batch_task *work, enum need need) {
    for (size_t i = 0; i < work->batch->count; i++) {
        if (work->plans[i].need == need) {
            return true;
        }
    }
    return false;
}

static void end(struct batch_task *work) {
    struct fanout_task *task = &work->task;
    struct store_event event = {
        .reply = {.outcome = OUTCOME_UNSURE, .reason = REASON_STORE_UNREACHABLE},
        .text = "the nodes are slow, and other sidecars keep changing the same records"};
    bool complete = true;
    for (size_t i = 0; i < work->batch->count; i++) {
        complete &= work->batch->records[i].result != RECORD_UNKNOWN;
    }
    if (complete) {
        event = work->success;
    } else if (work->phase != PHASE_PAUSE && !fanout_is_majority(task, task->answered)) {
        event = fanout_failure(task, task->answered);
    }
    fanout_end(task, &event);
}

/* A write takes three round trips, and the pause grows until one of the rivals gets through. */
static void back_off(struct batch_task *work) {
    struct fanout_task *task = &work->task;
    int64_t trip_ns = task->majority_ns - task->sent_ns + NS_PER_MS;
    work->defeats++;
    int64_t max_ns =
        min_i64(trip_ns << min_size(work->defeats + 1, 6), work->batch->timeout_ns / PAUSE_SHARE);
    work->phase = PHASE_PAUSE;
    fanout_pause(task, (int64_t)fanout_random(task->fanout, (uint64_t)max_ns + 1));
}

static void go_on(struct batch_task *work, bool read_at_once) {
    bool has_time = work->task.fanout->now_ns < work->task.deadline_ns;
    if (has_time && (any_needs(work, NEED_WRITE) || any_needs(work, NEED_SWEEP))) {
        send_phase(work, work->phase == PHASE_READ ? PHASE_PROMISE : PHASE_ACCEPT);
    } else if (!has_time || !any_needs(work, NEED_READ)) {
        end(work);
    } else if (read_at_once) {
        send_phase(work, PHASE_READ);
    } else {
        back_off(work);
    }
}

static void advance(struct fanout_task *task) {
    struct batch_task *work = (struct batch_task *)task;
    if (work->phase == PHASE_PAUSE) {
        go_on(work, true);
        return;
    }
    bool waits = work->phase == PHASE_READ ? waits_for_reads(work) : waits_for_writes(work);
    if (waits) {
        return;
    }
    if (!fanout_is_majority(task, task->answered)) {
        end(work);
    } else if (work->phase == PHASE_READ) {
        after_read(work);
        go_on(work, false); /* a record that must be read again has yielded to a rival */
    } else {
        go_on(work, after_write(work));
    }
}

void caspaxos_start(struct fanout *fanout, struct store_batch *batch, const char *key,
                    const struct fanout_caller *caller) {
    size_t size = sizeof(struct batch_task) + batch->count * sizeof(struct plan);
    struct batch_task *work = fanout_start(fanout, size, caller, batch->timeout_ns, advance);
    work->batch = batch;
    work->success.reply = (struct store_reply){.outcome = OUTCOME_YES, .server = FANOUT_SERVER};
    text_append(work->key, sizeof work->key, "%s", key);
    for (size_t i = 0; i < batch->count; i++) {
        assert(batch->records[i].result == RECORD_UNKNOWN);
        work->plans[i].record = &batch->records[i];
    }
    send_phase(work, PHASE_READ);
}
