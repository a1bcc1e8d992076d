/*
 * The callers of one sidecar, in one queue for each name. The store knows only the queue.
 *
 * A lock lists the sessions that wait for it, and keeps k free slots for the first k of them.
 * Suppose that sidecar B holds a lock with one slot, and P and Q call for it here:
 *
 *     P calls       The next step asks for one slot. The store lists us as a waiter.
 *     Q calls       Nothing is sent, because we are listed already.
 *     B releases    The store wakes us, or we poll. We ask for two slots, and get one, for P. For
 *                   Q, we join the store's list again at its end.
 *     P releases    One step frees the slot, and asks for it for Q.
 *
 * A store may limit its list of waiters. Further sidecars wait "outside", and look again after a
 * random pause that doesn't grow, so all have the same chance. On average, each of them costs etcd
 * one read a second, and PostgreSQL one brief connection.
 *
 * A queue is in at most one list. queue_refile_or_free() chooses it after each change:
 *
 *     urgent    it has news for the store         until the next step that has room
 *     asked     it is part of the step in flight  until the reply; after a failure it is urgent
 *     resting   it has waiters, and no news       until a wake-up (urgent) or a poll (polled)
 *     outside   the same, but the list is full    until the pause has ended (polled)
 *     polled    it asks again                     a quarter of each step is kept for these
 *     none      it only holds
 *
 * It is freed when nobody holds or waits, and the store can't have our session in that lock.
 *
 * When a call's wait ends, one more step decides, unless our other calls hold all slots or come
 * first for them: end_wait(). If the store hangs then, the call fails with `store-unavailable` up
 * to 10 s later. requests.c has the rules for a step's answer.
 */
#include "locks/queues_private.h"

#include "base/memory.h"
#include "base/minmax.h"

#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* --- Queues ----------------------------------------------------------------------------------- */

static int compare_names(const void *one, const void *other) {
    return strcmp(((const struct lock_queue *)one)->name, ((const struct lock_queue *)other)->name);
}

static struct lock_queue *find_queue(const struct lock_queues *queues, const char *name) {
    struct lock_queue key = {.name = name};
    struct lock_queue *const *node = tfind(&key, &queues->by_name, compare_names);
    return node != nullptr ? *node : nullptr;
}

static struct lock_queue *create_queue(struct lock_queues *queues, const char *name) {
    size_t size = strlen(name) + 1;
    struct lock_queue *queue = memory_zeroed(1, sizeof *queue + size);
    queue->name = memcpy(queue + 1, name, size);
    memory_check(tsearch(queue, &queues->by_name, compare_names));
    queues->count++;
    return queue;
}

void queue_move(struct lock_queue *queue, struct list *list) {
    if (queue->list != nullptr) {
        list_remove(queue->list, &queue->link);
    }
    queue->list = list;
    if (list != nullptr) {
        list_append(list, &queue->link);
    }
}

static void free_queue(struct lock_queues *queues, struct lock_queue *queue) {
    queue_move(queue, nullptr);
    tdelete(queue, &queues->by_name, compare_names);
    queues->count--;
    free(queue);
}

void queue_refile_or_free(struct lock_queues *queues, struct lock_queue *queue) {
    if (queue->waiting_count == 0) {
        queue->cause = CALL_CAUSE_NONE;
        queue->not_listable = queue->crowded = false;
    }
    if (queue->list == &queues->asked) {
        return;
    }
    queue->must_ask |= !queue->not_listable && queue->listed != (queue->patient_count > 0);
    if (queue->waiting_count == 0 && queue->held == 0 && !queue->stored) {
        queue_confirm_releases(queues, queue, UINT64_MAX);
        free_queue(queues, queue);
    } else if (queue->must_ask) {
        if (queue->list != &queues->urgent) {
            queue_move(queue, &queues->urgent);
        }
    } else if (queue->waiting_count == 0) {
        queue_move(queue, nullptr);
    } else if (queue->list == nullptr) {
        queue_move(queue, queue->crowded ? &queues->outside : &queues->resting);
    }
}

/* --- Calls ------------------------------------------------------------------------------------ */

static void remember_loss(struct lock_queues *queues, const struct lock_call *call) {
    snprintf(queues->last_lost, sizeof queues->last_lost, "%s", queues_name(call));
}

void queues_count_loss(struct lock_queues *queues, const struct lock_call *call) {
    queues->ended[CALL_LOST]++;
    remember_loss(queues, call);
}

static void add_news(struct lock_queues *queues, struct lock_call *call, enum call_state state,
                     enum call_cause cause) {
    queues->ended[state] += state >= CALL_RELEASED && !call->broken;
    call->state = state;
    call->cause = cause;
    if (!call->has_news) {
        call->has_news = true;
        list_append(&queues->news, &call->in_news);
    }
}

void queue_confirm_releases(struct lock_queues *queues, struct lock_queue *queue, uint64_t number) {
    LIST_EACH (call, &queue->releasing, struct lock_call, in_queue) {
        if (call->number <= number) {
            list_remove(&queue->releasing, &call->in_queue);
            call->queue = nullptr;
            add_news(queues, call, CALL_RELEASED, CALL_CAUSE_NONE);
        }
    }
}

static void stop_waiting(struct lock_queues *queues, struct lock_call *call) {
    struct lock_queue *queue = call->queue;
    list_remove(&queue->waiting, &call->in_queue);
    queue->waiting_count--;
    queue->patient_count -= call->patient;
    queues->waiting--;
    queues->patient -= call->patient;
}

void queue_hand_out(struct lock_queues *queues, struct lock_queue *queue, uint64_t granted,
                    uint64_t token) {
    for (; granted != 0 && queue->waiting_count > 0; granted &= granted - 1) {
        struct lock_call *call = LIST_ITEM(queue->waiting.first, struct lock_call, in_queue);
        stop_waiting(queues, call);
        call->slot = (unsigned)__builtin_ctzll(granted);
        call->token = token;
        call->due_ns = NEVER_NS;
        queue->held |= UINT64_C(1) << call->slot;
        queues->held++;
        queues->granted++;
        list_append(&queues->holders, &call->in_queue);
        add_news(queues, call, CALL_HELD, CALL_CAUSE_NONE);
    }
    queue->must_ask |= granted != 0;
}

/* Its queue must be refiled afterwards. */
static void detach(struct lock_queues *queues, struct lock_call *call) {
    if (call->state == CALL_HELD) {
        call->queue->held &= ~(UINT64_C(1) << call->slot);
        call->queue->must_ask = true;
        queues->held--;
        if (!call->orphan) {
            list_remove(&queues->holders, &call->in_queue);
        }
    } else {
        stop_waiting(queues, call);
    }
    list_remove(&queues->calls, &call->in_all);
    call->queue = nullptr;
}

void queue_end_call(struct lock_queues *queues, struct lock_call *call, enum call_state state,
                    enum call_cause cause) {
    if (state == CALL_LOST && !call->broken && !call->orphan && !call->has_news) {
        remember_loss(queues, call);
    }
    detach(queues, call);
    if (call->orphan) {
        free(call);
    } else if (state == CALL_LOST && call->has_news && !call->broken) {
        /* Its owner has not heard of the grant. */
        add_news(queues, call, CALL_FAILED,
                 cause == CALL_CAUSE_SHUTTING_DOWN ? cause : CALL_CAUSE_STORE);
    } else {
        add_news(queues, call, state, cause);
    }
}

static void end_and_refile(struct lock_queues *queues, struct lock_call *call,
                           enum call_state state, enum call_cause cause) {
    struct lock_queue *queue = call->queue;
    queue_end_call(queues, call, state, cause);
    queue_refile_or_free(queues, queue);
}

static void set_due(struct lock_queues *queues, struct lock_call *call, int64_t due_ns) {
    call->due_ns = due_ns;
    queues->due_ns = min_i64(queues->due_ns, due_ns);
}

void queue_set_cause(struct lock_queues *queues, struct lock_call *call, enum call_cause cause) {
    if (cause != call->cause && (cause == CALL_CAUSE_CLOSED || cause == CALL_CAUSE_STORE)) {
        add_news(queues, call, CALL_WAITING, cause);
    }
    call->cause = cause;
}

/* Whether our other calls hold all slots or come first for them. Only the store can tell more, and
 * its last reply proves nothing: the lock may have been released since. */
static bool is_taken(const struct lock_call *call, const struct lock_queue *queue) {
    unsigned ahead = (unsigned)__builtin_popcountll(queue->held);
    if (queue->cause == CALL_CAUSE_TAKEN) { /* otherwise the table may be closed, or refuse them */
        LIST_EACH (other, &queue->waiting, struct lock_call, in_queue) {
            if (other == call || ahead == queue->slots) {
                break;
            }
            ahead++;
        }
    }
    return ahead == queue->slots;
}

void queues_refuse(struct lock_queues *queues, struct lock_call *call, enum call_cause cause) {
    add_news(queues, call, cause == CALL_CAUSE_TAKEN ? CALL_BUSY : CALL_FAILED, cause);
}

bool queues_add(struct lock_queues *queues, struct lock_call *call, const char *name,
                int64_t now_ns) {
    assert(call->slots >= 1 && call->slots <= LOCK_SLOTS_MAX && call->wait_ns >= 0);
    struct lock_queue *queue = find_queue(queues, name);
    bool in_use = queue != nullptr && (queue->held != 0 || queue->waiting_count > 0);
    /* Queues without callers wait for their release. While the store is slow, they could pile up.
     */
    if (queues->held + queues->waiting >= LOCK_CALLS_MAX ||
        (queue == nullptr && queues->count >= (size_t)2 * LOCK_CALLS_MAX)) {
        queues_refuse(queues, call, CALL_CAUSE_TOO_MANY);
        return false;
    }
    if (in_use && queue->slots != call->slots) {
        call->other_slots = queue->slots;
        queues_refuse(queues, call, CALL_CAUSE_OTHER_SLOTS);
        return false;
    }
    if (in_use && call->wait_ns == 0 && is_taken(call, queue)) {
        queues_refuse(queues, call, CALL_CAUSE_TAKEN);
        return false;
    }
    queue = queue != nullptr ? queue : create_queue(queues, name);
    queue->slots = call->slots;
    queue->must_ask |= queue->cause == CALL_CAUSE_NONE || call->wait_ns == 0;
    call->queue = queue;
    call->number = ++queues->last_number;
    call->patient = call->wait_ns > 0;
    bool timed = call->patient && call->wait_ns < NEVER_NS - now_ns;
    set_due(queues, call, timed ? now_ns + call->wait_ns : NEVER_NS);
    queue_set_cause(queues, call, queue->cause);
    list_append(&queue->waiting, &call->in_queue);
    list_append(&queues->calls, &call->in_all);
    queue->waiting_count++;
    queue->patient_count += call->patient;
    queues->waiting++;
    queues->patient += call->patient;
    queue_refile_or_free(queues, queue);
    return queue->waiting_count == 1;
}

void queues_remove(struct lock_queues *queues, struct lock_call *call, int64_t keep_until_ns) {
    struct lock_queue *queue = call->queue;
    if (call->has_news) {
        call->has_news = false;
        list_remove(&queues->news, &call->in_news);
    }
    if (queue == nullptr) {
        return;
    }
    if (call->state == CALL_RELEASING) {
        list_remove(&queue->releasing, &call->in_queue);
        call->queue = nullptr;
        return;
    }
    if (call->state != CALL_HELD || keep_until_ns == 0) {
        detach(queues, call);
        queue_refile_or_free(queues, queue);
        return;
    }
    struct lock_call *orphan = memory_zeroed(1, sizeof *orphan);
    *orphan = *call;
    orphan->orphan = true;
    list_remove(&queues->holders, &call->in_queue);
    list_remove(&queues->calls, &call->in_all);
    list_append(&queues->calls, &orphan->in_all);
    set_due(queues, orphan, keep_until_ns < call->due_ns ? keep_until_ns : call->due_ns);
    call->queue = nullptr;
}

void queues_release(struct lock_queues *queues, struct lock_call *call) {
    struct lock_queue *queue = call->queue;
    assert(call->state == CALL_HELD);
    detach(queues, call);
    call->state = CALL_RELEASING;
    call->queue = queue;
    call->number = ++queues->last_number;
    list_append(&queue->releasing, &call->in_queue);
    queue_refile_or_free(queues, queue);
}

size_t queues_break(struct lock_queues *queues, const char *name, int64_t until_ns) {
    const struct lock_queue *queue = find_queue(queues, name);
    if (queue == nullptr) {
        return 0;
    }
    size_t count = 0;
    LIST_EACH (call, &queues->holders, struct lock_call, in_queue) {
        /* A grant that its owner has not heard of yet is not stuck. */
        if (call->queue == queue && !call->broken && !call->has_news) {
            call->broken = true;
            queues_count_loss(queues, call);
            set_due(queues, call, until_ns < call->due_ns ? until_ns : call->due_ns);
            add_news(queues, call, CALL_HELD, CALL_CAUSE_BROKEN);
        }
        count += call->queue == queue && call->broken;
    }
    return count;
}

const char *queues_name(const struct lock_call *call) {
    return call->queue->name;
}

struct lock_call *queues_next_news(struct lock_queues *queues) {
    struct lock_call *call = LIST_ITEM(queues->news.first, struct lock_call, in_news);
    if (call != nullptr) {
        call->has_news = false;
        list_remove(&queues->news, &call->in_news);
    }
    return call;
}

/* --- All calls -------------------------------------------------------------------------------- */

/* "Busy" needs proof. Without it, the call stays until a step can tell. */
static void end_wait(struct lock_queues *queues, struct lock_call *call, enum call_cause trouble) {
    struct lock_queue *queue = call->queue;
    if (trouble != CALL_CAUSE_NONE) {
        queue_end_call(queues, call, CALL_FAILED, trouble);
    } else if (is_taken(call, queue)) {
        queue_end_call(queues, call, CALL_BUSY, CALL_CAUSE_TAKEN);
    } else {
        call->number = ++queues->last_number; /* a step in flight may have looked too early */
        call->patient = false;
        call->due_ns = NEVER_NS;
        queue->patient_count--;
        queues->patient--;
        queue->must_ask = true;
    }
    queue_refile_or_free(queues, queue);
}

void queues_expire(struct lock_queues *queues, int64_t now_ns, enum call_cause trouble) {
    if (now_ns < queues->due_ns) {
        return;
    }
    queues->due_ns = NEVER_NS;
    LIST_EACH (call, &queues->calls, struct lock_call, in_all) {
        if (now_ns < call->due_ns) {
            set_due(queues, call, call->due_ns);
        } else if (call->state == CALL_HELD) {
            end_and_refile(queues, call, CALL_LOST,
                           call->broken ? CALL_CAUSE_BROKEN : CALL_CAUSE_SHUTTING_DOWN);
        } else {
            end_wait(queues, call, trouble);
        }
    }
}

void queues_fail(struct lock_queues *queues, enum call_cause cause) {
    LIST_EACH (call, &queues->calls, struct lock_call, in_all) {
        if (call->state == CALL_WAITING) {
            end_and_refile(queues, call, CALL_FAILED, cause);
        }
    }
}

void queues_trouble(struct lock_queues *queues) {
    LIST_EACH (call, &queues->calls, struct lock_call, in_all) {
        if (call->state == CALL_WAITING && call->patient) {
            queue_set_cause(queues, call, CALL_CAUSE_STORE);
        } else if (call->state == CALL_WAITING) {
            end_and_refile(queues, call, CALL_FAILED, CALL_CAUSE_STORE);
        }
    }
}

void queues_limit_holds(struct lock_queues *queues, int64_t until_ns) {
    LIST_EACH (call, &queues->calls, struct lock_call, in_all) {
        if (call->state == CALL_HELD && until_ns < call->due_ns) {
            set_due(queues, call, until_ns);
        }
    }
}

void queues_reset(struct lock_queues *queues, enum call_cause cause) {
    LIST_EACH (call, &queues->calls, struct lock_call, in_all) {
        if (call->state == CALL_HELD) {
            end_and_refile(queues, call, CALL_LOST, cause);
        }
    }
    struct list *const lists[] = {&queues->urgent, &queues->polled, &queues->resting,
                                  &queues->outside, &queues->asked};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        LIST_EACH (queue, lists[i], struct lock_queue, link) {
            queue->stored = queue->listed = false;
            queue->cause = CALL_CAUSE_NONE;
            queue->must_ask = true;
            queue_refile_or_free(queues, queue);
        }
    }
}

/* --- Polls ------------------------------------------------------------------------------------ */

void queues_wake(struct lock_queues *queues, const char *name) {
    struct lock_queue *queue = find_queue(queues, name);
    if (queue != nullptr && queue->waiting_count > 0) {
        queue->must_ask = true;
        queue_refile_or_free(queues, queue);
    }
}

size_t queues_poll(struct lock_queues *queues) {
    size_t count = 0;
    LIST_EACH (queue, &queues->resting, struct lock_queue, link) {
        queue_move(queue, &queues->polled);
        count++;
    }
    return count;
}

void queues_return(struct lock_queues *queues) {
    LIST_EACH (queue, &queues->outside, struct lock_queue, link) {
        queue->returns = true;
        queue_move(queue, &queues->polled);
    }
}

void queues_finish(struct lock_queues *queues) {
    assert(list_is_empty(&queues->news));
    LIST_EACH (call, &queues->calls, struct lock_call, in_all) {
        assert(call->orphan);
        free(call);
    }
    while (queues->by_name != nullptr) {
        free_queue(queues, *(struct lock_queue **)queues->by_name);
    }
}
