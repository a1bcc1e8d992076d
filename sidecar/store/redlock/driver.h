#ifndef GAVEL_STORE_REDLOCK_DRIVER_H
#define GAVEL_STORE_REDLOCK_DRIVER_H

#include "store/call.h"
#include "store/redlock/locks/replication.h"

/* Connects the rules for named locks and jobs, see fanout.h, to the nodes, the clock and the loop.
 */
struct redlock_driver {
    struct store *store;
    struct store *nodes[QUORUM_NODES_MAX]; /* set by the owner, like the next, which may be NULL */
    void (*on_lock_reply)(struct store *store, const struct fanout_request *request,
                          const struct store_event *event);
    struct fanout fanout;
    struct replication replication;
    struct timer timer;
};

void redlock_driver_init(struct redlock_driver *driver, struct store *store,
                         const struct redlock_node_list *list);
/* For a call of LANE_WORK. */
void redlock_driver_start(struct redlock_driver *driver, struct store_call *call);
void redlock_driver_close(struct redlock_driver *driver);
/* Once all handles are closed. Also for a zeroed one. */
void redlock_driver_finish(struct redlock_driver *driver);

#endif
