#ifndef GAVEL_STORE_REDLOCK_RECORD_QUORUM_H
#define GAVEL_STORE_REDLOCK_RECORD_QUORUM_H

#include "store/records.h"

/*
 * Decides by quorum what a small record is when the nodes differ: the state that most of them have
 * after the request. In a tie, a change of an existing record wins, so that its owner always gets
 * on. Next comes any text, because a node without one may have lost its memory. Does no I/O.
 */
struct record_quorum {
    const struct store_record *winner; /* one of the replies */
    size_t votes;                      /* replies that agree with it */
};

/* `replies` are the results of one record on `count` nodes, at least one. */
struct record_quorum record_quorum_count(const struct store_record *const *replies, size_t count);

/* The text that a node has after this reply. NULL: none, or it is damaged. */
const char *record_quorum_text(const struct store_record *reply);

#endif
