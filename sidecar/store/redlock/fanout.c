#include "store/redlock/fanout.h"

#include "base/hash.h"
#include "base/memory.h"
#include "base/minmax.h"
#include "base/text.h"

#include <stdlib.h>
#include <string.h>

constexpr int BACKLOG_MAX = 64;
constexpr int64_t JITTER_NS = 5 * NS_PER_MS;
constexpr int64_t CLOCK_AGE_MAX_NS = LOCK_LEASE_MAX_MS * NS_PER_MS;

/* --- Requests --------------------------------------------------------------------------------- */

struct fanout_request *fanout_prepare(struct fanout *fanout, size_t node) {
    if (fanout->nodes[node].backlog == BACKLOG_MAX) {
        return nullptr;
    }
    struct fanout_request *request = memory_zeroed(1, sizeof *request);
    request->fanout = fanout;
    request->node = node;
    return request;
}

static void free_request(struct fanout_request *request) {
    if (request->is_batch) {
        for (size_t i = 0; i < request->records.batch.count; i++) {
            struct node_cell *cell = &request->records.cells[i];
            free(cell->expected);
            free(cell->text);
            free(cell->found);
            free(cell->plain);
        }
        free(request->records.cells);
        free(request->records.batch.records);
    } else {
        lock_table_finish(&request->locks.table);
        free(request->locks.step.changes);
        free(request->locks.step.suspects);
    }
    free(request->names);
    free(request);
}

void fanout_send(struct fanout_request *request, struct fanout_task *task) {
    struct fanout *fanout = request->fanout;
    struct fanout_node *node = &fanout->nodes[request->node];
    assert(!fanout->closed);
    list_append(&fanout->in_flight, &request->link);
    request->sent_ns = fanout->now_ns;
    node->backlog++;
    if (node->quiet_ns == 0) {
        node->quiet_ns = fanout->now_ns;
    }
    if (task != nullptr) {
        request->task = task;
        task->requests[request->node] = request;
        task->pending |= 1U << request->node;
        task->due_ns = task->deadline_ns;
    }
    fanout->send(fanout->context, request);
}

static void record_answer(struct fanout_request *request, const struct store_reply *reply) {
    struct fanout *fanout = request->fanout;
    struct fanout_node *node = &fanout->nodes[request->node];
    node->quiet_ns = node->backlog > 0 ? fanout->now_ns : 0;
    node->clock_us = reply->server_now_us;
    node->heard_ns = fanout->now_ns;
    node->trip_ns = fanout->now_ns - request->sent_ns;
    if (reply->server[0] != '\0') {
        request->process = fnv64(FNV64_START, reply->server, strcspn(reply->server, ":")) | 1;
    }
    if (request->is_batch) {
        uint32_t server = fnv32(FNV32_START, reply->server, strlen(reply->server));
        request->incarnation = (server + 2 * (uint32_t)reply->token) | 1;
    }
    if (request->observe != nullptr) {
        request->observe(request->observer, request);
    }
}

void fanout_reply(struct fanout_request *request, const struct store_event *event, int64_t now_ns) {
    struct fanout *fanout = request->fanout;
    struct fanout_task *task = request->task;
    unsigned bit = 1U << request->node;
    bool answered = event->reply.outcome == OUTCOME_YES;
    fanout->now_ns = now_ns;
    fanout->nodes[request->node].backlog--;
    list_remove(&fanout->in_flight, &request->link);
    if (answered) {
        record_answer(request, &event->reply);
    } else if (event->reply.reason == REASON_STORE_REFUSED && request->is_batch &&
               request->records.batch.records[0].replace) {
        fanout->nodes[request->node].read_only_ns = now_ns + request->records.batch.timeout_ns;
    }
    if (task == nullptr) {
        free_request(request);
        return;
    }
    task->pending &= ~bit;
    if (answered) {
        task->answered |= bit;
        task->hidden |= request->process == 0 ? bit : 0;
    } else {
        task->failure = *event;
        task->denied |= event->reply.denied ? bit : 0;
        free_request(request);
    }
    if (task->majority_ns == 0 && fanout_is_majority(task, task->answered)) {
        task->majority_ns = now_ns;
    }
    task->advance(task);
}

/* --- Rounds ----------------------------------------------------------------------------------- */

/* A node is slow if a majority is more than twice as fast. So the slow ones are a minority. */
static unsigned slow_nodes(const struct fanout *fanout) {
    unsigned slow = 0;
    FANOUT_EACH (node, fanout_all(fanout)) {
        size_t faster = 0;
        FANOUT_EACH (other, fanout_all(fanout)) {
            if (2 * fanout->nodes[other].trip_ns + JITTER_NS < fanout->nodes[node].trip_ns) {
                faster++;
            }
        }
        if (2 * faster > fanout->list->count) {
            slow |= 1U << node;
        }
    }
    return slow;
}

void fanout_begin_round(struct fanout_task *task) {
    FANOUT_EACH (node, task->pending) {
        task->requests[node]->task = nullptr;
    }
    FANOUT_EACH (node, task->answered) {
        free_request(task->requests[node]);
    }
    task->pending = task->answered = task->hidden = task->denied = 0;
    task->slow = slow_nodes(task->fanout);
    task->majority_ns = 0;
    task->sent_ns = task->fanout->now_ns;
    task->due_ns = task->sent_ns; /* in case no node can be asked */
}

void fanout_pause(struct fanout_task *task, int64_t pause_ns) {
    fanout_begin_round(task);
    task->due_ns = min_i64(task->fanout->now_ns + pause_ns, task->deadline_ns);
}

/* This file reads no clock, so the wall time advances by the elapsed BOOTTIME. If BOOTTIME stood
 * still while a VM was paused, the result is too early, which only shortens a lease. */
void fanout_count_from_now(struct fanout_task *task) {
    struct instant *called = &task->caller.called;
    called->real_ns += task->fanout->now_ns - called->boot_ns;
    called->boot_ns = task->fanout->now_ns;
}

bool fanout_is_majority(const struct fanout_task *task, unsigned set) {
    unsigned named = set & task->answered & ~task->hidden;
    FANOUT_EACH (node, named) {
        FANOUT_EACH (earlier, named & ((1U << node) - 1)) {
            if (task->requests[earlier]->process == task->requests[node]->process) {
                set &= ~(1U << node);
            }
        }
    }
    return 2 * (size_t)__builtin_popcount(set) > task->fanout->list->count;
}

bool fanout_waits(struct fanout_task *task, unsigned useful, int64_t linger_ns, unsigned spared) {
    const struct fanout *fanout = task->fanout;
    int64_t until_ns = 0;
    if (!fanout_is_majority(task, useful) && fanout_is_majority(task, useful | task->pending)) {
        until_ns = task->deadline_ns;
    } else {
        int64_t usual_ns = max_i64(task->majority_ns - task->sent_ns, 0);
        FANOUT_EACH (node, task->pending & ~spared) {
            until_ns = max_i64(until_ns, fanout->nodes[node].quiet_ns + usual_ns + linger_ns);
        }
        /* Leave time for further rounds. */
        until_ns = min_i64(until_ns, task->sent_ns + (task->deadline_ns - task->sent_ns) / 3);
    }
    task->due_ns = until_ns;
    return fanout->now_ns < until_ns;
}

int64_t fanout_clock_us(const struct fanout *fanout) {
    int64_t sorted[QUORUM_NODES_MAX];
    size_t count = 0;
    FANOUT_EACH (node, fanout_all(fanout)) {
        int64_t age_ns = fanout->now_ns - fanout->nodes[node].heard_ns;
        if (fanout->nodes[node].clock_us == 0 || age_ns > CLOCK_AGE_MAX_NS) {
            continue;
        }
        int64_t clock_us = fanout->nodes[node].clock_us + age_ns / NS_PER_US;
        size_t at = count++;
        for (; at > 0 && sorted[at - 1] > clock_us; at--) {
            sorted[at] = sorted[at - 1];
        }
        sorted[at] = clock_us;
    }
    return count > fanout->list->count / 2 ? sorted[(count - 1) / 2] : 0;
}

/* Knuth's linear congruential generator, whose low bits are poor. */
uint64_t fanout_random(struct fanout *fanout, uint64_t limit) {
    assert(limit > 0);
    fanout->random = fanout->random * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (fanout->random >> 24) % limit;
}

/* --- Tasks ------------------------------------------------------------------------------------ */

void *fanout_start(struct fanout *fanout, size_t size, const struct fanout_caller *caller,
                   int64_t timeout_ns, void (*advance)(struct fanout_task *task)) {
    assert(size >= sizeof(struct fanout_task));
    struct fanout_task *task = memory_zeroed(1, size);
    fanout->now_ns = caller->called.boot_ns;
    task->fanout = fanout;
    task->caller = *caller;
    task->advance = advance;
    task->deadline_ns = fanout->now_ns + timeout_ns;
    task->failure.reply.reason = REASON_STORE_UNREACHABLE;
    list_append(&fanout->tasks, &task->link);
    return task;
}

static const char *cause_of_failure(const struct fanout_task *task, unsigned useful) {
    if (2 * (size_t)__builtin_popcount(useful) > task->fanout->list->count) {
        return "some nodes are one server under several names";
    }
    if (task->failure.text[0] != '\0') {
        return task->failure.text;
    }
    if ((task->hidden & ~useful) != 0) {
        return "a node that hides its identity has no vote; allow INFO in scripts";
    }
    return task->answered != useful ? "the request was refused" : "the request timed out";
}

struct store_event fanout_failure(const struct fanout_task *task, unsigned useful) {
    const struct fanout *fanout = task->fanout;
    struct store_event event = {
        .reply = {.outcome = OUTCOME_UNSURE,
                  .reason = task->failure.reply.reason,
                  .denied = task->denied != 0 &&
                            !fanout_is_majority(task, fanout_all(fanout) & ~task->denied)}};
    char missing[sizeof event.text / 2] = "";
    FANOUT_EACH (node, fanout_all(fanout) & ~useful) {
        text_append(missing, sizeof missing, "%s%s", missing[0] == '\0' ? "; missing: " : ", ",
                    fanout->list->names[node]);
    }
    text_append(event.text, sizeof event.text, "%d of %zu nodes answer%s; %s",
                __builtin_popcount(useful), fanout->list->count, missing,
                cause_of_failure(task, useful));
    return event;
}

void fanout_end(struct fanout_task *task, struct store_event *event) {
    fanout_begin_round(task);
    list_remove(&task->fanout->tasks, &task->link);
    event->reply.sent = task->caller.called;
    task->caller.done(task->caller.context, event);
    free(task);
}

static struct fanout_task *next_task(const struct fanout *fanout) {
    struct fanout_task *next = nullptr;
    LIST_EACH (task, &fanout->tasks, struct fanout_task, link) {
        if (next == nullptr || task->due_ns < next->due_ns) {
            next = task;
        }
    }
    return next;
}

int64_t fanout_due_ns(const struct fanout *fanout) {
    const struct fanout_task *task = next_task(fanout);
    return task != nullptr && !fanout->closed ? task->due_ns : NEVER_NS;
}

void fanout_tick(struct fanout *fanout, int64_t now_ns) {
    struct fanout_task *task = next_task(fanout);
    fanout->now_ns = now_ns;
    if (task != nullptr && task->due_ns <= now_ns) {
        task->advance(task);
    }
}

void fanout_finish(struct fanout *fanout) {
    LIST_EACH (task, &fanout->tasks, struct fanout_task, link) {
        fanout_begin_round(task);
        free(task);
    }
    LIST_EACH (request, &fanout->in_flight, struct fanout_request, link) {
        free_request(request);
    }
}
