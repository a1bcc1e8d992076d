#ifndef GAVEL_STORE_REDLOCK_REDLOCK_H
#define GAVEL_STORE_REDLOCK_REDLOCK_H

#include "store/store.h"

/*
 * A store of N independent Redis masters; node_list.h describes the URL. The lock belongs to
 * whoever holds it on a majority. Each node is a Redis store of its own. All are asked in parallel,
 * and round.h combines their replies.
 *
 * All replicas must use the same names in the URL. The records contain the node list, and a
 * candidate does not lead if another list differs by more than one node.
 */
extern const struct store_type redlock_store_type;

/* Whether no node has a request in flight. A reply needs only a majority, so it may come sooner. */
[[nodiscard]] bool redlock_is_idle(const struct store *base);

#endif
