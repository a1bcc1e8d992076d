#ifndef GAVEL_STORE_REDLOCK_BATCHES_H
#define GAVEL_STORE_REDLOCK_BATCHES_H

#include "base/timer.h"
#include "store/call.h"
#include "store/redlock/node_list.h"

/*
 * The members' records on Redlock, which only give advice. A batch goes to every node, and is
 * answered as soon as a majority agrees on each record. Otherwise it waits a moment for the other
 * nodes, and record_quorum.h decides. A node that differs gets a second batch that repairs it, even
 * if it replies late.
 *
 * Records have no versions, so a reader can't tell a node that is behind from one that a change has
 * reached first. It therefore overwrites a text only if an earlier batch saw the same difference. A
 * missing record is restored at once, before another node loses its memory too. So readers can
 * still undo a deletion that is in flight.
 */

constexpr int REDLOCK_DIFFERENCES_MAX = 1024;

struct redlock_difference {
    uint64_t digest; /* of the node, the record and both texts */
    int64_t seen_ns; /* BOOTTIME; 0: unused */
};

struct redlock_batches {
    const struct redlock_node_list *list;
    struct store *nodes[QUORUM_NODES_MAX]; /* set by the owner */
    struct open_handles *handles;
    struct list ballots;
    struct timer timer;
    struct redlock_difference differences[REDLOCK_DIFFERENCES_MAX]; /* a ring */
    size_t next_difference;
};

void redlock_batches_init(struct redlock_batches *batches, uv_loop_t *loop,
                          struct open_handles *handles, const struct redlock_node_list *list);
void redlock_batches_start(struct redlock_batches *batches, struct store_call *call);
/* Close the nodes first. */
void redlock_batches_close(struct redlock_batches *batches);
/* Once all handles are closed. */
void redlock_batches_finish(struct redlock_batches *batches);

#endif
