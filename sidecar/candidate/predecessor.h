#ifndef GAVEL_CANDIDATE_PREDECESSOR_H
#define GAVEL_CANDIDATE_PREDECESSOR_H

#include "election/view.h"
#include "publish/board_members.h"
#include "store/store.h"

/* The last grant that a candidate has seen. Not every store records who held a lock that is free
 * now, so this is kept for the next holder's log. Zero it at the start. */
struct predecessor {
    uint64_t token;
    struct other_holder *other; /* NULL: the grant was our own, or there was none */
};

/* Call it with every event of the store, after predecessor_log(). */
void predecessor_watch(struct predecessor *predecessor, const struct store_event *event);
/* Who held the lock before this grant; empty: not known. */
const char *predecessor_holder(const struct predecessor *predecessor, const char *identity,
                               const struct store_reply *grant);
/* How that lease ended. */
enum lease_end predecessor_lease(const struct store_reply *grant, const struct view *view);
/* Logs both. */
void predecessor_log(const struct predecessor *predecessor, const char *election,
                     const char *identity, const struct store_reply *grant,
                     const struct view *view);
/* Whether there was an earlier lease, and nothing shows that it was released. */
[[nodiscard]] bool predecessor_failed(const struct predecessor *predecessor,
                                      const struct store_reply *grant);
void predecessor_clear(struct predecessor *predecessor);

#endif
