#ifndef GAVEL_LOCKS_WATCH_H
#define GAVEL_LOCKS_WATCH_H

#include "store/lock_table.h"

/* Finds the sessions whose beat has stood still for their lease, by our own clock. Pure, except
 * that it allocates. Zeroed at the start. For session.c. */
struct watched_session {
    uint64_t id, beat;
    int64_t dead_ns; /* BOOTTIME from which this beat proves that its lease is over */
    bool alive;      /* it has come or beaten since the first survey */
};

struct session_watch {
    struct watched_session *sessions; /* sorted by id */
    size_t count;
    bool surveyed;
};

/* `arrived_ns` is when the reply with this survey has arrived. */
void watch_survey(struct session_watch *watch, const struct lock_table *table, int64_t arrived_ns);
/* This session, if it is listed, may be removed from `dead_ns` on, whatever its beat. */
void watch_expire(struct session_watch *watch, uint64_t id, int64_t dead_ns);
/* When a session other than `own` will have to be removed; NEVER_NS: there is none. */
int64_t watch_due_ns(const struct session_watch *watch, uint64_t own);
/* Whether each session but `own` has shown a sign of life since the watch began. */
bool watch_all_alive(const struct session_watch *watch, uint64_t own);
/* Adds the removals that are due to the step. */
void watch_add_removals(const struct session_watch *watch, uint64_t own, struct lock_step *step,
                        int64_t now_ns);
/* Leaves it zeroed. */
void watch_finish(struct session_watch *watch);

#endif
