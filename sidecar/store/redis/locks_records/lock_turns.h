#ifndef GAVEL_STORE_REDIS_LOCKS_RECORDS_LOCK_TURNS_H
#define GAVEL_STORE_REDIS_LOCKS_RECORDS_LOCK_TURNS_H

#include "store/redis/connection/pipeline.h"
#include "store/redis/connection/subscriber.h"

/* Tells the waiters for named locks of their turn. It has a connection of its own, from a
 * session's first wait to its end, so a refused subscription costs the elections nothing. */
struct redis_turns {
    const struct store_setup *setup;
    struct redis_subscriber subscriber;
    struct resolver resolver;
    char channel[REDIS_NAME_SIZE];
    char server[SERVER_ID_MAX]; /* that had the table when it subscribed */
};

/* Owned by the caller, like a subscriber. `model` is the one for the elections. */
void redis_turns_init(struct redis_turns *turns, const struct store_setup *setup,
                      const struct redis_subscriber *model);
/* Follows the server that has answered a step, and sets step->result.wakes. */
void redis_turns_follow(struct redis_turns *turns, struct lock_step *step,
                        const struct redis_pipeline *pipeline);
void redis_turns_close(struct redis_turns *turns);

#endif
