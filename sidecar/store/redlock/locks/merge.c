#include "store/redlock/locks/merge.h"

#include "base/memory.h"
#include "base/minmax.h"

#include <string.h>

constexpr int LINGER_SHARE = 8; /* of the patience */

struct listing {
    struct fanout_task task;
    struct lock_step *step;
};

static const struct lock_table *table_of(const struct fanout_task *task, size_t node) {
    return &task->requests[node]->locks.table;
}

void merge_sessions(struct lock_table *table, const struct fanout_task *task, unsigned nodes) {
    table->merged = true;
    FANOUT_EACH (node, nodes) {
        LIST_EACH (session, &table_of(task, node)->sessions, struct lock_session, link) {
            struct lock_session *merged = lock_table_session(table, session->id);
            if (merged == nullptr) {
                merged = lock_table_add_session(table, session->id);
            }
            merged->beat = max_u64(merged->beat, session->beat);
            if (session->lease_ms > merged->lease_ms) {
                merged->lease_ms = session->lease_ms;
                memcpy(merged->identity, session->identity, sizeof merged->identity);
            }
        }
    }
}

static bool has_user(const struct lock_entry *entry, const struct lock_user *user) {
    for (size_t i = 0; i < entry->user_count; i++) {
        if (entry->users[i].session == user->session && entry->users[i].slot == user->slot) {
            return true;
        }
    }
    return false;
}

static void merge_entry(struct lock_entry *merged, const struct fanout_task *task, unsigned nodes) {
    const struct lock_entry *entries[QUORUM_NODES_MAX];
    size_t count = 0;
    size_t replies = 0;
    FANOUT_EACH (node, nodes) {
        const struct lock_entry *entry = lock_table_entry(table_of(task, node), merged->name);
        if (entry != nullptr) {
            entries[count++] = entry;
            merged->damaged |= entry->damaged;
        }
        /* A listing that was cut says nothing about the names that it lacks. */
        replies += entry != nullptr || !table_of(task, node)->partial;
    }
    for (size_t i = 0; i < count; i++) {
        for (size_t at = 0; at < entries[i]->user_count; at++) {
            const struct lock_user *user = &entries[i]->users[at];
            size_t votes = 0;
            if (has_user(merged, user)) {
                continue;
            }
            for (size_t other = i; other < count; other++) {
                votes += has_user(entries[other], user);
            }
            if (2 * votes > replies) {
                merged->slots = entries[i]->slots;
                lock_entry_add_user(merged, *user);
            }
        }
    }
}

static void merge_entries(struct lock_table *table, const struct fanout_task *task,
                          unsigned nodes) {
    size_t count = 0;
    FANOUT_EACH (node, nodes) {
        table->partial |= table_of(task, node)->partial;
        LIST_EACH (entry, &table_of(task, node)->entries, struct lock_entry, link) {
            if (count < LOCK_LIST_MAX && lock_table_entry(table, entry->name) == nullptr) {
                struct lock_entry *merged = lock_table_add_entry(table, entry->name);
                merge_entry(merged, task, nodes);
                count += merged->user_count > 0 || merged->damaged;
            }
        }
    }
    lock_table_settle(table);
}

static void advance(struct fanout_task *task) {
    struct lock_step *step = ((struct listing *)task)->step;
    struct store_event event = {.reply = {.outcome = OUTCOME_YES, .server = FANOUT_SERVER}};
    if (fanout_waits(task, task->answered, step->patience_ns / LINGER_SHARE, 0)) {
        return;
    }
    if (!fanout_is_majority(task, task->answered)) {
        event = fanout_failure(task, task->answered);
        fanout_end(task, &event);
        return;
    }
    unsigned with_table = 0;
    unsigned open = 0;
    FANOUT_EACH (node, task->answered) {
        const struct lock_step_result *result = &task->requests[node]->locks.step.result;
        with_table |= result->epoch != 0 ? 1U << node : 0;
        open |= result->open ? 1U << node : 0;
    }
    struct lock_table table = {.epoch = 0};
    merge_sessions(&table, task, with_table);
    merge_entries(&table, task, with_table);
    step->result = (struct lock_step_result){
        .epoch = with_table != 0, .open = fanout_is_majority(task, open), .table = &table};
    fanout_end(task, &event);
    lock_table_finish(&table);
}

void merge_start_listing(struct fanout *fanout, struct lock_step *step,
                         const struct fanout_caller *caller) {
    assert(step->listing);
    struct listing *listing =
        fanout_start(fanout, sizeof *listing, caller, step->timeout_ns, advance);
    listing->step = step;
    fanout_begin_round(&listing->task);
    FANOUT_EACH (node, fanout_all(fanout)) {
        struct fanout_request *request = fanout_prepare(fanout, node);
        if (request == nullptr) {
            continue;
        }
        request->names = step->only != nullptr ? memory_text(step->only) : nullptr;
        request->locks.step = (struct lock_step){.timeout_ns = step->timeout_ns,
                                                 .patience_ns = step->patience_ns,
                                                 .listing = true,
                                                 .only = request->names};
        fanout_send(request, &listing->task);
    }
}
