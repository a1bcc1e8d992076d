#ifndef GAVEL_LOCKS_FAILURE_DETECTOR_H
#define GAVEL_LOCKS_FAILURE_DETECTOR_H

#include "store/lock_table.h"

/* A failure detector for the other sidecars' sessions. It finds those whose beat has stood still
 * for their lease, by our own clock, and those that are stale: see safety.c and requests.c. Pure,
 * except that it allocates. Zeroed at the start. */
struct watched_session {
    uint64_t id, beat;
    int64_t dead_ns;  /* BOOTTIME from which this beat proves that its lease is over */
    int64_t stale_ns; /* BOOTTIME until which it is fresh; not after dead_ns */
};

struct failure_detector {
    struct watched_session *sessions; /* sorted by id */
    size_t count;
    bool surveyed;
    int64_t surveyed_ns; /* BOOTTIME of the last survey */
    uint64_t *suspects;  /* of the last step that had any */
};

/* `arrived` is when the reply with this survey has arrived. */
void failure_detector_survey(struct failure_detector *detector, const struct lock_table *table,
                             struct instant arrived);
/* This session, if it is listed, may be removed from `dead_ns` on, whatever its beat. */
void failure_detector_expire(struct failure_detector *detector, uint64_t id, int64_t dead_ns);
/* When a session other than `own` will first be dead, and stale; NEVER_NS: there is none. Before
 * the first survey, `stale_ns` is 0. */
void failure_detector_earliest(const struct failure_detector *detector, uint64_t own,
                               int64_t *dead_ns, int64_t *stale_ns);
/* Names the stale sessions as the step's suspects. They are valid until the next call. */
void failure_detector_add_suspects(struct failure_detector *detector, uint64_t own,
                                   struct lock_step *step, int64_t now_ns);
/* Whether all sessions that are stale now are among the step's suspects. */
[[nodiscard]] bool failure_detector_has_suspects(const struct failure_detector *detector,
                                                 uint64_t own, const struct lock_step *step,
                                                 int64_t now_ns);
/* Adds the removals that are due to the step. */
void failure_detector_add_removals(const struct failure_detector *detector, uint64_t own,
                                   struct lock_step *step, int64_t now_ns);
/* Leaves it zeroed. */
void failure_detector_finish(struct failure_detector *detector);

#endif
