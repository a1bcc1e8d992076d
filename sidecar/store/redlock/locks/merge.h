#ifndef GAVEL_STORE_REDLOCK_LOCKS_MERGE_H
#define GAVEL_STORE_REDLOCK_LOCKS_MERGE_H

#include "store/redlock/fanout.h"

/* Makes one table of the nodes' surveys or listings. */

/* Adds each session that any of these nodes has reported, with its highest beat. */
void merge_sessions(struct lock_table *table, const struct fanout_task *task, unsigned nodes);

/* A listing shows the holders and waiters that most replies have. */
void merge_start_listing(struct fanout *fanout, struct lock_step *step,
                         const struct fanout_caller *caller);

#endif
