#ifndef GAVEL_STORE_REDIS_LOCKS_RECORDS_RECORDS_H
#define GAVEL_STORE_REDIS_LOCKS_RECORDS_RECORDS_H

#include "store/redis/requests.h"

/* A batch of small records as one call of lua/records.lua. Does no I/O. */

/* `body` sends the script's text instead of its SHA1. */
struct redis_command redis_batch_command(const struct store_setup *setup,
                                         const struct store_batch *batch, bool body);

/* The same for a trial, which calls lua/trial.lua. A node of Redlock has further keys. */
struct redis_command redis_trial_command(const struct store_setup *setup,
                                         const struct store_batch *batch, bool on_node, bool body);

/* Sets `reply` and the results, whose texts point into `raw`. Returns false if anything is
 * unexpected. */
bool redis_batch_parse(const redisReply *raw, struct store_batch *batch, struct store_reply *reply);

bool redis_batch_has_written(const struct store_batch *batch);

/* Makes the results independent of the reply. Returns their memory, to be released with free(). */
char *redis_batch_keep_texts(struct store_batch *batch);

/* If a record is damaged, names it and the cure in the event's text. */
void redis_batch_explain(const struct store_setup *setup, const struct store_batch *batch,
                         struct store_event *event);

#endif
