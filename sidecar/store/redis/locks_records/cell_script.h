#ifndef GAVEL_STORE_REDIS_LOCKS_RECORDS_CELL_SCRIPT_H
#define GAVEL_STORE_REDIS_LOCKS_RECORDS_CELL_SCRIPT_H

#include "store/redis/locks_records/node_work.h"
#include "store/redis/requests.h"

/* Formats the calls of lua/cells.lua, and parses its replies. Does no I/O. */

/* Returns `key`. */
const char *redis_cells_key(const struct store_setup *setup, size_t election,
                            char key[REDIS_NAME_SIZE]);

/* `body` sends the script's text instead of its SHA1. */
struct redis_command redis_cells_command(const struct store_setup *setup,
                                         const struct node_batch *request, bool body);

/* Sets `reply` and the results. Returns false if anything is unexpected. */
bool redis_cells_parse(const redisReply *raw, struct node_batch *request,
                       struct store_reply *reply);

#endif
