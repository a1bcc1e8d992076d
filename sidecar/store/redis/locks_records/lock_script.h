#ifndef GAVEL_STORE_REDIS_LOCKS_RECORDS_LOCK_SCRIPT_H
#define GAVEL_STORE_REDIS_LOCKS_RECORDS_LOCK_SCRIPT_H

#include "store/redis/locks_records/node_work.h"
#include "store/redis/requests.h"

/* Formats the calls of lua/locks.lua and lua/votes.lua, and parses their replies and messages. Does
 * no I/O. */

/* The table's key, which is also its channel. Returns `key`. */
const char *redis_locks_key(const char *namespace_, char key[REDIS_NAME_SIZE]);
/* A survey or a listing replaces the contents of its table in struct redis_shared. */
extern const struct redis_codec redis_locks_codec;

/* For a node of Redlock. */
const char *redis_votes_key(const char *namespace_, char key[REDIS_NAME_SIZE]);
/* The call's step must be part of a struct node_step. */
extern const struct redis_codec redis_votes_codec;

/* Parses the text of a message on the channel, "ID NAME". *name points into it. */
[[nodiscard]] bool redis_locks_read_turn(const redisReply *text, uint64_t *session,
                                         const char **name);

#endif
