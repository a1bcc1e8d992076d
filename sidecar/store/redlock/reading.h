#ifndef GAVEL_STORE_REDLOCK_READING_H
#define GAVEL_STORE_REDLOCK_READING_H

#include "store/redlock/cell.h"
#include "store/redlock/fan.h"

/* One record in the replies to a read. It points into those, so it is valid until the next round.
 */
struct reading {
    const struct fan_task *task;
    struct cell cells[QUORUM_NODES_MAX];
    const char *plain[QUORUM_NODES_MAX]; /* as in struct node_cell */
    unsigned heard; /* nodes that have answered, and are not left out for hiding their identity */
    unsigned readable; /* ... and have no damaged cell */
    unsigned writable; /* ... and have not lately refused a write */
    unsigned knowing;  /* readable nodes that know the record */
    bool sure;         /* a majority knows it */
    unsigned counting; /* the nodes that count */
    struct cell best;  /* of theirs */
    unsigned agreeing; /* those of them that have it */
    uint64_t promised; /* the highest ballot */
};

/* Whether there is no majority without nodes that hide their identity. */
[[nodiscard]] bool reading_is_anonymous(const struct fan_task *task);
/* `index` has the record's place in the request to each node. */
void reading_init(struct reading *seen, const struct fan_task *task, const size_t *index);
/* The record's text, or NULL. `doubtful` is set if that needs a loss mark. `rules` may be NULL. */
const char *reading_choose_text(const struct reading *seen, const struct record_rules *rules,
                                bool *doubtful);
/* Whether another writer has the promises of a majority, and is not done yet. */
[[nodiscard]] bool reading_has_rival(const struct reading *seen, uint64_t our_ballot);

#endif
