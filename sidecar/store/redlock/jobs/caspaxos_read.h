#ifndef GAVEL_STORE_REDLOCK_JOBS_CASPAXOS_READ_H
#define GAVEL_STORE_REDLOCK_JOBS_CASPAXOS_READ_H

#include "store/redlock/fanout.h"
#include "store/redlock/jobs/acceptor.h"

/* The read of CASPaxos: decides on a job's record from the nodes' replies. */

/* One record in the replies to a read. It points into those, so it is valid until the next round.
 */
struct caspaxos_read {
    const struct fanout_task *task;
    struct acceptor cells[QUORUM_NODES_MAX];
    const char *plain[QUORUM_NODES_MAX]; /* as in struct node_cell */
    unsigned heard; /* nodes that have answered, and are not left out for hiding their identity */
    unsigned readable;    /* ... and have no damaged cell */
    unsigned writable;    /* ... and have not lately refused a write */
    unsigned knowing;     /* readable nodes that know the record */
    bool sure;            /* a majority knows it */
    unsigned counting;    /* the nodes that count */
    struct acceptor best; /* of theirs */
    unsigned agreeing;    /* those of them that have it */
    uint64_t promised;    /* the highest ballot */
};

/* Whether there is no majority without nodes that hide their identity. */
[[nodiscard]] bool caspaxos_read_is_anonymous(const struct fanout_task *task);
/* `index` has the record's place in the request to each node. */
void caspaxos_read_init(struct caspaxos_read *seen, const struct fanout_task *task,
                        const size_t *index);
/* The record's text, or NULL. `doubtful` is set if that needs a loss mark. `rules` may be NULL. */
const char *caspaxos_read_choose_text(const struct caspaxos_read *seen,
                                      const struct record_rules *rules, bool *doubtful);
/* Whether another writer has the promises of a majority, and is not done yet. */
[[nodiscard]] bool caspaxos_read_has_rival(const struct caspaxos_read *seen, uint64_t our_ballot);

#endif
