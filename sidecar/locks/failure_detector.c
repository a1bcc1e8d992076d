#include "locks/failure_detector.h"

#include "base/memory.h"
#include "base/minmax.h"

#include <stdlib.h>

static int compare_ids(const void *one, const void *other) {
    uint64_t a = ((const struct watched_session *)one)->id;
    uint64_t b = ((const struct watched_session *)other)->id;
    return (a > b) - (a < b);
}

/* For a beat that we have not seen change. */
static int64_t stale_by_clock_ns(const struct lock_session *session, struct instant now) {
    int64_t now_us = now.real_ns / NS_PER_US;
    int64_t left_us = (int64_t)session->beat + session->lease_ms * 1000 - now_us;
    return lock_session_is_fresh(session, now_us) ? now.boot_ns + left_us * NS_PER_US : 0;
}

static void expire(struct watched_session *session, int64_t dead_ns) {
    session->dead_ns = dead_ns < session->dead_ns ? dead_ns : session->dead_ns;
    session->stale_ns = dead_ns < session->stale_ns ? dead_ns : session->stale_ns;
}

static bool stands_still(const struct lock_table *table, uint64_t old_beat, uint64_t beat) {
    return table->merged ? beat <= old_beat : beat == old_beat;
}

void failure_detector_survey(struct failure_detector *detector, const struct lock_table *table,
                             struct instant arrived) {
    struct watched_session *fresh = memory_zeroed(table->session_count + 1, sizeof *fresh);
    size_t count = 0;
    /* After a gap, we can't tell when a beat has changed. */
    bool watched = detector->surveyed &&
                   arrived.boot_ns - detector->surveyed_ns < LOCK_LEASE_MAX_MS * NS_PER_MS;
    LIST_EACH (session, &table->sessions, struct lock_session, link) {
        if (session->deleted) {
            continue;
        }
        assert(count < table->session_count);
        /* Its owner has sent this beat before we saw it, and counts its lease from then. */
        int64_t dead_ns = arrived.boot_ns + session->lease_ms * NS_PER_MS;
        struct watched_session seen = {session->id, session->beat, NEVER_NS,
                                       watched ? NEVER_NS : stale_by_clock_ns(session, arrived)};
        const struct watched_session *old =
            detector->count > 0
                ? bsearch(&seen, detector->sessions, detector->count, sizeof seen, compare_ids)
                : nullptr;
        fresh[count] = old != nullptr && stands_still(table, old->beat, seen.beat) ? *old : seen;
        expire(&fresh[count++], dead_ns);
    }
    qsort(fresh, count, sizeof *fresh, compare_ids);
    free(detector->sessions);
    *detector = (struct failure_detector){fresh, count, true, arrived.boot_ns, detector->suspects};
}

void failure_detector_expire(struct failure_detector *detector, uint64_t id, int64_t dead_ns) {
    for (size_t i = 0; i < detector->count; i++) {
        if (detector->sessions[i].id == id) {
            expire(&detector->sessions[i], dead_ns);
        }
    }
}

void failure_detector_earliest(const struct failure_detector *detector, uint64_t own,
                               int64_t *dead_ns, int64_t *stale_ns) {
    *dead_ns = NEVER_NS;
    *stale_ns = detector->surveyed ? NEVER_NS : 0;
    for (size_t i = 0; i < detector->count; i++) {
        if (detector->sessions[i].id != own) {
            *dead_ns = min_i64(*dead_ns, detector->sessions[i].dead_ns);
            *stale_ns = min_i64(*stale_ns, detector->sessions[i].stale_ns);
        }
    }
}

void failure_detector_add_suspects(struct failure_detector *detector, uint64_t own,
                                   struct lock_step *step, int64_t now_ns) {
    detector->suspects =
        memory_grow(detector->suspects, detector->count + 1, sizeof *detector->suspects);
    step->suspects = detector->suspects;
    for (size_t i = 0; i < detector->count; i++) {
        if (detector->sessions[i].id != own && now_ns >= detector->sessions[i].stale_ns) {
            step->suspects[step->suspect_count++] = detector->sessions[i].id;
        }
    }
}

bool failure_detector_has_suspects(const struct failure_detector *detector, uint64_t own,
                                   const struct lock_step *step, int64_t now_ns) {
    for (size_t i = 0; i < detector->count; i++) {
        const struct watched_session *session = &detector->sessions[i];
        if (session->id != own && now_ns >= session->stale_ns &&
            !lock_step_suspects(step, session->id)) {
            return false;
        }
    }
    return detector->surveyed;
}

void failure_detector_add_removals(const struct failure_detector *detector, uint64_t own,
                                   struct lock_step *step, int64_t now_ns) {
    for (size_t i = 0; i < detector->count && step->removal_count < LOCK_REMOVALS_MAX; i++) {
        const struct watched_session *session = &detector->sessions[i];
        if (session->id != own && now_ns >= session->dead_ns) {
            step->removals[step->removal_count++] =
                (struct lock_removal){session->id, session->beat};
        }
    }
}

void failure_detector_finish(struct failure_detector *detector) {
    free(detector->sessions);
    free(detector->suspects);
    *detector = (struct failure_detector){.count = 0};
}
