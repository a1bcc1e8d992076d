#ifndef GAVEL_STORE_REDIS_LOCKS_RECORDS_NODE_WORK_H
#define GAVEL_STORE_REDIS_LOCKS_RECORDS_NODE_WORK_H

#include "store/lock_table.h"
#include "store/records.h"

/* Named locks and jobs on one node of Redlock. Each step and each batch of BATCH_WORK that a node
 * gets is the first member of one of these. */

/*
 * A call of lua/votes.lua. It differs from a step on a single table in these ways:
 * - Several may be in flight, up to BACKLOG_MAX in redlock/fanout.c.
 * - It may have any number of changes. The slots in `keep` are stored even if the node has not
 *   granted them, and a change may wait without taking.
 * - A closed node grants slots too. The sidecar decides whether they count.
 * - A removal has no condition.
 * - The counter rises to `seen_token`, and by one more if any change takes.
 */
struct node_step {
    struct lock_step step;
    bool restores;       /* the changes are all that the session has, and replace its old claims */
    unsigned first_slot; /* where the search for a free slot begins, modulo the number of slots */

    /* Set by a survey: a living session uses this server alone, or with quite other nodes. */
    bool has_strangers;
    struct lock_table table; /* of a survey or a listing; the caller finishes it */
};

constexpr int NODE_CELL_MAX =
    544; /* characters: a record and its head, see redlock/jobs/acceptor.h */

/* The texts of one record. They are on the heap, and the caller frees them. NULL: there is none. */
struct node_cell {
    char *expected, *text;
    char *found; /* by a read */
    char *plain; /* by a read: the record of sidecars that use this server alone */
};

/* A call of lua/cells.lua. Its records have only `name`, `replace` and `result`. reply.token tells
 * when the node's first cell was written, so it changes if the node is flushed. */
struct node_batch {
    struct store_batch batch;
    struct node_cell *cells; /* by record */
};

#endif
