#ifndef GAVEL_STORE_REDIS_LOCKS_RECORDS_CELL_SCRIPT_H
#define GAVEL_STORE_REDIS_LOCKS_RECORDS_CELL_SCRIPT_H

#include "store/redis/locks_records/node_work.h"
#include "store/redis/requests.h"

/* Formats the calls of lua/cells.lua, and parses its replies. Does no I/O. */

/* Returns `key`. */
const char *redis_cells_key(const struct store_setup *setup, size_t election,
                            char key[REDIS_NAME_SIZE]);

/* The call's batch must be part of a struct node_batch. */
extern const struct redis_codec redis_cells_codec;

#endif
