#ifndef GAVEL_STORE_REDIS_LOCKS_RECORDS_LOCK_SCRIPT_H
#define GAVEL_STORE_REDIS_LOCKS_RECORDS_LOCK_SCRIPT_H

#include "store/redis/locks_records/node_work.h"
#include "store/redis/requests.h"

/* Formats the calls of lua/locks.lua and lua/votes.lua, and parses their replies and messages. Does
 * no I/O. */

/* The table's key, which is also its channel. Returns `key`. */
const char *redis_locks_key(const char *namespace_, char key[REDIS_NAME_SIZE]);

/* `body` sends the script's text instead of its SHA1. */
struct redis_command redis_locks_command(const struct store_setup *setup,
                                         const struct lock_step *step, bool body);

/* Sets the results. A survey or a listing replaces the contents of `table`. Returns false if
 * anything is unexpected. */
bool redis_locks_parse(const redisReply *raw, struct lock_step *step, struct lock_table *table,
                       struct store_reply *reply);

/* The same for a node of Redlock. `node_list` is that of struct redis_node. */
const char *redis_votes_key(const char *namespace_, char key[REDIS_NAME_SIZE]);
struct redis_command redis_votes_command(const struct store_setup *setup, const char *node_list,
                                         const struct node_step *request, bool body);
bool redis_votes_parse(const redisReply *raw, struct node_step *request, struct store_reply *reply);

/* Parses the text of a message on the channel, "ID NAME". *name points into it. */
bool redis_locks_read_turn(const redisReply *text, uint64_t *session, const char **name);

#endif
