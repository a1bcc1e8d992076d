#ifndef GAVEL_STORE_REDIS_LOCKS_RECORDS_RECORDS_H
#define GAVEL_STORE_REDIS_LOCKS_RECORDS_RECORDS_H

#include "store/redis/requests.h"

/* A batch of small records as one call of lua/records.lua. Does no I/O. */

/* The texts of the results point into the raw reply. */
extern const struct redis_codec redis_records_codec;
/* For a trial, which calls lua/trial.lua. A node of Redlock has further keys. */
extern const struct redis_codec redis_trial_codec;

/* Makes the results independent of the reply. Returns their memory, to be released with free(). */
char *redis_batch_keep_texts(struct store_batch *batch);

#endif
