#include "locks/watch.h"

#include "base/memory.h"

#include <stdlib.h>

static int compare_ids(const void *one, const void *other) {
    uint64_t a = ((const struct watched_session *)one)->id;
    uint64_t b = ((const struct watched_session *)other)->id;
    return (a > b) - (a < b);
}

void watch_survey(struct session_watch *watch, const struct lock_table *table, int64_t arrived_ns) {
    struct watched_session *fresh = memory_zeroed(table->session_count + 1, sizeof *fresh);
    size_t count = 0;
    LIST_EACH (session, &table->sessions, lock_session, link) {
        if (session->deleted) {
            continue;
        }
        assert(count < table->session_count);
        /* Its owner has sent this beat before we saw it, and counts its lease from then. */
        struct watched_session seen = {session->id, session->beat,
                                       arrived_ns + session->lease_ms * NS_PER_MS, false};
        const struct watched_session *old =
            watch->count > 0
                ? bsearch(&seen, watch->sessions, watch->count, sizeof seen, compare_ids)
                : NULL;
        seen.alive = old != NULL ? old->alive || old->beat != seen.beat : watch->surveyed;
        bool still = old != NULL && old->beat == seen.beat && old->dead_ns < seen.dead_ns;
        fresh[count++] = still ? *old : seen;
    }
    qsort(fresh, count, sizeof *fresh, compare_ids);
    free(watch->sessions);
    *watch = (struct session_watch){fresh, count, true};
}

void watch_expire(struct session_watch *watch, uint64_t id, int64_t dead_ns) {
    for (size_t i = 0; i < watch->count; i++) {
        if (watch->sessions[i].id == id && dead_ns < watch->sessions[i].dead_ns) {
            watch->sessions[i].dead_ns = dead_ns;
        }
    }
}

int64_t watch_due_ns(const struct session_watch *watch, uint64_t own) {
    int64_t due_ns = NEVER_NS;
    for (size_t i = 0; i < watch->count; i++) {
        if (watch->sessions[i].id != own && watch->sessions[i].dead_ns < due_ns) {
            due_ns = watch->sessions[i].dead_ns;
        }
    }
    return due_ns;
}

bool watch_all_alive(const struct session_watch *watch, uint64_t own) {
    for (size_t i = 0; i < watch->count; i++) {
        if (watch->sessions[i].id != own && !watch->sessions[i].alive) {
            return false;
        }
    }
    return watch->surveyed;
}

void watch_add_removals(const struct session_watch *watch, uint64_t own, struct lock_step *step,
                        int64_t now_ns) {
    for (size_t i = 0; i < watch->count && step->removal_count < LOCK_REMOVALS_MAX; i++) {
        const struct watched_session *session = &watch->sessions[i];
        if (session->id != own && now_ns >= session->dead_ns) {
            step->removals[step->removal_count++] =
                (struct lock_removal){session->id, session->beat};
        }
    }
}

void watch_finish(struct session_watch *watch) {
    free(watch->sessions);
    *watch = (struct session_watch){.count = 0};
}
