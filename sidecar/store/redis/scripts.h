#ifndef GAVEL_STORE_REDIS_SCRIPTS_H
#define GAVEL_STORE_REDIS_SCRIPTS_H

#include <stddef.h>

/* The Lua scripts of the Redis and Redlock stores. */

/* A script from lua/, compiled into the program. */
struct redis_script {
    const char *body;
    size_t size;
    const char *sha1; /* 40 hex digits, for EVALSHA */
};

extern const struct redis_script redis_script_acquire;
extern const struct redis_script redis_script_renew;
extern const struct redis_script redis_script_release;
extern const struct redis_script redis_script_records;
extern const struct redis_script redis_script_locks;
extern const struct redis_script redis_script_trial;
extern const struct redis_script redis_script_cells;
extern const struct redis_script redis_script_votes;

#endif
