#ifndef GAVEL_STORE_REDLOCK_WORK_H
#define GAVEL_STORE_REDLOCK_WORK_H

#include "store/call.h"
#include "store/redlock/voters.h"

/* Connects the rules for named locks and jobs, see fan.h, to the nodes, the clock and the loop. */
struct redlock_work {
    struct store *store;
    struct store *nodes[QUORUM_NODES_MAX]; /* set by the owner, like the next, which may be NULL */
    void (*on_lock_reply)(struct store *store, const struct fan_request *request,
                          const struct store_event *event);
    struct fan fan;
    struct voters voters;
    struct timer timer;
};

void redlock_work_init(struct redlock_work *work, struct store *store,
                       const struct redlock_list *list);
/* For a call of LANE_WORK. */
void redlock_work_start(struct redlock_work *work, struct store_call *call);
void redlock_work_close(struct redlock_work *work);
/* Once all handles are closed. Also for a zeroed one. */
void redlock_work_finish(struct redlock_work *work);

#endif
