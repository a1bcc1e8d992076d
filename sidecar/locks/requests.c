/*
 * What the queues ask of the store in a step, and what their callers hear of the reply.
 *
 * Here, a reply turns away only the calls that its step was sent for. (The verdict FULL can fail
 * all waiting calls, but session.c handles that.) Of the step's calls that got no slot:
 *
 *     the store says                      a call within its wait    a call after it
 *     others hold the lock or come first  waits                     is busy
 *     the table is closed                 waits                     waits
 *     other slots, no room, or damaged    fails                     fails
 *
 * But the others may be dead. Suppose that A crashed an hour ago while it held a lock, and a new
 * sidecar B calls for it without waiting. If B said "busy" and exited, so would each later one, and
 * nobody would watch A for long enough to remove it. So, for the default ttl of 10 s:
 *
 *      0    The store says that A holds the lock. A's beat is an hour old, so B puts its call off.
 *      0-10 B surveys four times a second. If A's beat changed, the call would be busy.
 *     10    B has seen the beat stand still for A's lease. It removes A, and takes the lock.
 *
 * A session is "fresh" if its beat is within its lease of our wall clock, or if we have seen it
 * come or change within that lease (failure_detector.c). Otherwise it is "stale", and our steps
 * name it as a "suspect". A call is busy, or fails for its number of slots, only if fresh sessions
 * alone explain that. It fails for lack of room only if all are fresh: may_be_due_to_stale(). So
 * the wall clock only chooses between answering now and looking longer, and never frees a lock.
 */
#include "base/minmax.h"
#include "locks/queues_private.h"

constexpr int WANTED_MAX = LOCK_SLOTS_MAX + 1; /* one more than all slots keeps us on the list */

static size_t ask_from(struct lock_queues *queues, struct list *list, struct lock_change *changes,
                       size_t count, size_t max) {
    for (; count < max && !list_is_empty(list); count++) {
        struct lock_queue *queue = LIST_ITEM(list->first, struct lock_queue, link);
        queue_move(queue, &queues->asked);
        queue->must_ask = false;
        queue->stored = true;
        changes[count] =
            (struct lock_change){.name = queue->name,
                                 .slots = queue->slots,
                                 .keep = queue->held,
                                 .returns = queue->returns,
                                 .take = (unsigned)min_size(queue->waiting_count, WANTED_MAX),
                                 .wait = (unsigned)min_size(queue->patient_count, WANTED_MAX)};
    }
    return count;
}

size_t requests_begin(struct lock_queues *queues, struct lock_change *changes, size_t max) {
    assert(list_is_empty(&queues->asked));
    queues->asked_number = queues->last_number;
    /* Polls get a share, so that new calls can't keep them out. */
    size_t count = ask_from(queues, &queues->polled, changes, 0, (max + 3) / 4);
    count = ask_from(queues, &queues->urgent, changes, count, max);
    return ask_from(queues, &queues->polled, changes, count, max);
}

static enum call_cause cause_of(const struct lock_change *change, unsigned granted, bool open) {
    switch (change->result) {
    case LOCK_SERVED:
    case LOCK_CROWDED:
        return granted < change->take ? CALL_CAUSE_TAKEN : CALL_CAUSE_NONE;
    case LOCK_HELD_BACK:
        return open ? CALL_CAUSE_NONE : CALL_CAUSE_CLOSED;
    case LOCK_OTHER_SLOTS:
        return CALL_CAUSE_OTHER_SLOTS;
    case LOCK_NO_ROOM:
        return CALL_CAUSE_TABLE_FULL;
    case LOCK_DAMAGED:
        break;
    }
    return CALL_CAUSE_DAMAGED;
}

/* Whether the answer might be another one if the stale sessions were gone. The survey may be newer
 * than the answer, so the step's suspects count even if they have gone since. */
static bool may_be_due_to_stale(const struct lock_queues *queues, const struct lock_step *step,
                                const struct lock_change *change) {
    unsigned needed = change->result == LOCK_OTHER_SLOTS ? 1 : change->slots;
    bool explained = change->result != LOCK_NO_ROOM && change->ahead >= needed;
    return change->result != LOCK_DAMAGED &&
           (queues->has_unnamed || (step->suspect_count > 0 && !explained));
}

/* Decides about the calls that got no slot. */
static void answer_rest(struct lock_queues *queues, struct lock_queue *queue,
                        const struct lock_change *change, enum call_cause cause,
                        bool stale_may_explain) {
    queue->crowded = change->result == LOCK_CROWDED;
    bool refused =
        change->result != LOCK_SERVED && change->result != LOCK_HELD_BACK && !queue->crowded;
    queue->cause = refused ? CALL_CAUSE_NONE : cause;
    queue->not_listable = (refused && stale_may_explain) || queue->crowded;
    if (change->take > 0) {
        queues->met_stale = stale_may_explain && cause != CALL_CAUSE_NONE;
    }
    LIST_EACH (call, &queue->waiting, struct lock_call, in_queue) {
        bool asked = call->number <= queues->asked_number;
        bool ends = asked && (refused || (cause == CALL_CAUSE_TAKEN && !call->patient));
        if (ends && stale_may_explain) {
            queues->put_off = true;
            queue->crowded = false;
            call->cause = queue->cause;
        } else if (ends && refused) {
            call->other_slots = change->other_slots;
            queue_end_call(queues, call, CALL_FAILED, cause);
        } else if (ends) {
            queue_end_call(queues, call, CALL_BUSY, cause);
        } else {
            queue_set_cause(queues, call, queue->cause);
            queue->must_ask |= queue->cause == CALL_CAUSE_NONE || (!call->patient && !asked);
        }
    }
}

bool requests_answered(struct lock_queues *queues, const struct lock_step *step) {
    bool open = step->result.open || step->even_if_closed;
    bool held_back = false;
    for (size_t i = 0; i < step->change_count; i++) {
        const struct lock_change *change = &step->changes[i];
        struct lock_queue *queue = LIST_ITEM(queues->asked.first, struct lock_queue, link);
        assert(queue != nullptr && queue->name == change->name);
        uint64_t granted = change->held & ~change->keep;
        unsigned count = (unsigned)__builtin_popcountll(granted);
        bool served = change->result == LOCK_SERVED || change->result == LOCK_HELD_BACK;
        queue->returns = false;
        queue->listed = served && count < change->wait;
        queue->stored = change->held != 0 || queue->listed;
        queue_confirm_releases(queues, queue, queues->asked_number);
        held_back |= change->result == LOCK_HELD_BACK && open;
        if (change->slots == queue->slots) {
            queue_hand_out(queues, queue, granted, step->result.token);
            answer_rest(queues, queue, change, cause_of(change, count, open),
                        may_be_due_to_stale(queues, step, change));
        } else {
            queue->must_ask = true; /* its callers have gone, and others have come */
        }
        queue_move(queue, nullptr);
        queue_refile_or_free(queues, queue);
    }
    return held_back;
}

void requests_end(struct lock_queues *queues) {
    LIST_EACH (queue, &queues->asked, struct lock_queue, link) {
        queue->must_ask = true;
        queue_move(queue, nullptr);
        queue_refile_or_free(queues, queue);
    }
}

void requests_learn_stale(struct lock_queues *queues, bool any, bool unnamed) {
    queues->has_unnamed = unnamed;
    queues->put_off &= any && queues->waiting > 0;
}

void requests_put_off(struct lock_queues *queues) {
    queues->put_off = queues->met_stale = true;
}
