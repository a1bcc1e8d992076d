#include "store/redlock/batches.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/memory.h"
#include "base/text.h"
#include "store/redis/locks_records/records.h"
#include "store/redlock/fanout.h"
#include "store/redlock/record_quorum.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A majority that disagrees waits for the other nodes for the timeout divided by this. */
constexpr int LINGER_SHARE = 10;
constexpr int64_t LINGER_MAX_NS = 200 * NS_PER_MS;
constexpr int BACKLOG_MAX = 8; /* a node that is this many batches behind the others gets no more */

enum part_state { PART_ASKED, PART_REPLIED, PART_REPAIRING, PART_ENDED };

/* A batch on one node. */
struct part {
    struct ballot *ballot;
    struct store *node;
    enum part_state state;
    struct store_batch batch;  /* owns its records */
    struct store_batch repair; /* the same */
    char *texts;               /* that the node has found */
};

/* A batch on all nodes. It lasts until each of them is done. */
struct ballot {
    struct list_link link;
    struct redlock_batches *batches;
    struct store_call *call;          /* NULL: answered */
    struct store_record_copy *copies; /* of its records */
    size_t count;
    const struct store_record **models; /* by record, what to repair it to; NULL: leave it */
    int64_t decide_ns;                  /* BOOTTIME; NEVER_NS: no majority has replied yet */
    struct store_event failure;         /* the last one of a node */
    size_t failed_node;
    size_t named; /* replies that show their server's identity */
    char damage[sizeof((struct store_event *)0)->text];
    struct part parts[QUORUM_NODES_MAX];
};

static size_t node_count(const struct ballot *ballot) {
    return ballot->batches->list->count;
}

static size_t majority(const struct ballot *ballot) {
    return node_count(ballot) / 2 + 1;
}

static size_t parts_in(const struct ballot *ballot, enum part_state state) {
    size_t count = 0;
    for (size_t i = 0; i < node_count(ballot); i++) {
        count += ballot->parts[i].state == state ? 1 : 0;
    }
    return count;
}

static void destroy(struct ballot *ballot) {
    list_remove(&ballot->batches->ballots, &ballot->link);
    for (size_t i = 0; i < node_count(ballot); i++) {
        free(ballot->parts[i].batch.records);
        free(ballot->parts[i].texts);
        free(ballot->parts[i].repair.records);
    }
    free(ballot->copies);
    free((void *)ballot->models);
    free(ballot);
}

static struct record_quorum count_votes(const struct ballot *ballot, size_t record) {
    const struct store_record *replies[QUORUM_NODES_MAX];
    size_t count = 0;
    for (size_t i = 0; i < node_count(ballot); i++) {
        if (ballot->parts[i].state == PART_REPLIED) {
            replies[count++] = &ballot->parts[i].batch.records[record];
        }
    }
    return record_quorum_count(replies, count);
}

static bool is_clear(const struct ballot *ballot) {
    if (ballot->call->batch->trial == TRIAL_LOCKS && ballot->named < majority(ballot)) {
        return false;
    }
    for (size_t i = 0; i < ballot->count; i++) {
        if (count_votes(ballot, i).votes < majority(ballot)) {
            return false;
        }
    }
    return true;
}

/* The callback may close the store. The ballot stays until the loop goes on. */
static void answer(struct ballot *ballot, struct store_event *event) {
    struct store_call *call = ballot->call;
    ballot->call = nullptr;
    ballot->decide_ns = NEVER_NS;
    event->reply.sent = call->called;
    (void)store_complete(call, event);
}

static void succeed(struct ballot *ballot) {
    struct store_event event = {.reply.outcome = OUTCOME_YES};
    if (ballot->call->batch->trial == TRIAL_LOCKS && ballot->named >= majority(ballot)) {
        memcpy(event.reply.server, FANOUT_SERVER, sizeof FANOUT_SERVER);
    }
    bool all_replied = parts_in(ballot, PART_REPLIED) == node_count(ballot);
    for (size_t i = 0; i < ballot->count; i++) {
        struct store_record *record = &ballot->call->batch->records[i];
        struct record_quorum tally = count_votes(ballot, i);
        record->result = tally.winner->result;
        record->found = tally.winner->found;
        if (record->result == RECORD_DAMAGED) {
            memcpy(event.text, ballot->damage, sizeof event.text);
        } else if (record->replace || all_replied || tally.votes >= majority(ballot)) {
            /* A reader that only guesses could bring a deleted record back for good. */
            ballot->models[i] = tally.winner;
        }
    }
    answer(ballot, &event);
}

static void fail(struct ballot *ballot) {
    struct store_event event = {
        .reply = {.outcome = OUTCOME_UNSURE, .reason = ballot->failure.reply.reason}};
    text_format(event.text, sizeof event.text, "%zu of %zu nodes fail; %s: %s",
                parts_in(ballot, PART_ENDED), node_count(ballot),
                ballot->batches->list->names[ballot->failed_node], ballot->failure.text);
    answer(ballot, &event);
}

static void decide(struct ballot *ballot) {
    size_t replied = parts_in(ballot, PART_REPLIED);
    size_t asked = parts_in(ballot, PART_ASKED);
    int64_t now_ns = clock_now().boot_ns;
    if (replied < majority(ballot)) {
        if (replied + asked < majority(ballot)) {
            fail(ballot);
        }
    } else if (asked == 0 || now_ns >= ballot->decide_ns || is_clear(ballot)) {
        succeed(ballot);
    } else if (ballot->decide_ns == NEVER_NS) {
        int64_t linger_ns = ballot->call->batch->timeout_ns / LINGER_SHARE;
        ballot->decide_ns = now_ns + (linger_ns < LINGER_MAX_NS ? linger_ns : LINGER_MAX_NS);
    }
}

static void on_repaired(struct store_batch *batch, const struct store_event *event) {
    (void)event; /* the next batch finds what still differs */
    struct part *part = batch->context;
    part->state = PART_ENDED;
    timer_start(&part->ballot->batches->timer, 0);
}

/* Whether this node differed in the same way before the batch was sent. Otherwise notes it. */
static bool differs_again(const struct part *part, const struct store_record *has,
                          const char *model) {
    struct redlock_batches *batches = part->ballot->batches;
    char text[STORE_RECORD_NAME_MAX + 2 * STORE_RECORD_TEXT_MAX + 64];
    snprintf(text, sizeof text, "%td %zu %s\n%s\n%s", part - part->ballot->parts,
             part->batch.election, has->name, has->found, model != nullptr ? model : "\n");
    uint64_t digest = fnv64(FNV64_START, text, strlen(text));
    for (size_t i = 0; i < REDLOCK_DIFFERENCES_MAX; i++) {
        struct redlock_difference *known = &batches->differences[i];
        if (known->seen_ns != 0 && known->digest == digest) {
            bool again = known->seen_ns <= part->batch.called.boot_ns;
            known->seen_ns = again ? 0 : known->seen_ns;
            return again;
        }
    }
    batches->differences[batches->next_difference++ % REDLOCK_DIFFERENCES_MAX] =
        (struct redlock_difference){.digest = digest, .seen_ns = clock_now().boot_ns};
    return false;
}

static void repair(struct part *part) {
    const struct ballot *ballot = part->ballot;
    struct store_record *records = memory_zeroed(ballot->count, sizeof *records);
    size_t count = 0;
    for (size_t i = 0; i < ballot->count; i++) {
        const struct store_record *has = &part->batch.records[i];
        const struct store_record *model = ballot->models[i];
        if (model != nullptr && has->result != RECORD_DAMAGED &&
            !store_record_is_same(record_quorum_text(has), record_quorum_text(model)) &&
            (has->replace || has->found == nullptr ||
             differs_again(part, has, record_quorum_text(model)))) {
            records[count++] = (struct store_record){.name = has->name,
                                                     .replace = true,
                                                     .expected = record_quorum_text(has),
                                                     .text = record_quorum_text(model)};
        }
    }
    part->repair = part->batch;
    part->repair.records = records;
    part->repair.count = count;
    part->repair.done = on_repaired;
    part->state = count > 0 ? PART_REPAIRING : PART_ENDED;
    if (count > 0) {
        store_submit_batch(part->node, &part->repair);
    }
}

static void advance(struct ballot *ballot) {
    if (ballot->call != nullptr) {
        decide(ballot);
    }
    if (ballot->call != nullptr || ballot->batches->handles->closing) {
        return;
    }
    for (size_t i = 0; i < node_count(ballot); i++) {
        if (ballot->parts[i].state == PART_REPLIED) {
            repair(&ballot->parts[i]);
        }
    }
    if (parts_in(ballot, PART_ENDED) == node_count(ballot)) {
        destroy(ballot);
    }
}

/* All work is done here, where no node is using a part any more. */
static void on_timer(struct timer *timer) {
    struct redlock_batches *batches = timer->context;
    LIST_EACH (ballot, &batches->ballots, struct ballot, link) {
        advance(ballot);
        if (batches->handles->closing) {
            return;
        }
    }
    int64_t at_ns = NEVER_NS;
    LIST_EACH (ballot, &batches->ballots, struct ballot, link) {
        at_ns = ballot->decide_ns < at_ns ? ballot->decide_ns : at_ns;
    }
    timer_start(timer, at_ns);
}

static void on_replied(struct store_batch *batch, const struct store_event *event) {
    struct part *part = batch->context;
    struct ballot *ballot = part->ballot;
    if (event->reply.outcome == OUTCOME_YES) {
        part->state = PART_REPLIED;
        ballot->named += event->reply.server[0] != '\0';
        part->texts = redis_batch_keep_texts(batch);
        if (event->text[0] != '\0') {
            memcpy(ballot->damage, event->text, sizeof ballot->damage);
        }
    } else {
        part->state = PART_ENDED;
        ballot->failure = *event;
        ballot->failed_node = (size_t)(part - ballot->parts);
    }
    timer_start(&ballot->batches->timer, 0);
}

static size_t backlog(const struct redlock_batches *batches, size_t node) {
    size_t count = 0;
    LIST_EACH (ballot, &batches->ballots, struct ballot, link) {
        enum part_state state = ballot->parts[node].state;
        bool waits = state == PART_ASKED || state == PART_REPAIRING;
        count += waits && ballot->call == nullptr ? 1 : 0;
    }
    return count;
}

void redlock_batches_start(struct redlock_batches *batches, struct store_call *call) {
    static const struct store_event behind = {
        .reply = {.outcome = OUTCOME_UNSURE, .reason = REASON_STORE_UNREACHABLE},
        .text = "no reply to earlier requests"};
    const struct store_batch *batch = call->batch;
    assert(call->lane == LANE_ADVICE);
    struct ballot *ballot = memory_zeroed(1, sizeof *ballot);
    ballot->batches = batches;
    ballot->call = call;
    ballot->copies = store_batch_copy(batch);
    ballot->count = batch->count;
    ballot->models = (const struct store_record **)memory_zeroed(batch->count, sizeof(void *));
    ballot->decide_ns = NEVER_NS;
    list_append(&batches->ballots, &ballot->link);
    for (size_t i = 0; i < node_count(ballot); i++) {
        struct part *part = &ballot->parts[i];
        *part = (struct part){.ballot = ballot, .node = batches->nodes[i], .batch = *batch};
        part->batch.records = memory_zeroed(batch->count, sizeof *batch->records);
        part->batch.done = on_replied;
        part->batch.context = part;
        for (size_t j = 0; j < batch->count; j++) {
            part->batch.records[j] = ballot->copies[j].record;
        }
        if (backlog(batches, i) >= BACKLOG_MAX) {
            on_replied(&part->batch, &behind);
        } else {
            store_submit_batch(part->node, &part->batch);
        }
    }
}

void redlock_batches_init(struct redlock_batches *batches, uv_loop_t *loop,
                          struct open_handles *handles, const struct redlock_node_list *list) {
    *batches = (struct redlock_batches){.list = list, .handles = handles};
    timer_init(&batches->timer, loop, handles, on_timer, batches);
}

void redlock_batches_close(struct redlock_batches *batches) {
    timer_close(&batches->timer);
}

void redlock_batches_finish(struct redlock_batches *batches) {
    LIST_EACH (ballot, &batches->ballots, struct ballot, link) {
        destroy(ballot);
    }
}
