#ifndef GAVEL_STORE_POSTGRES_ELECTION_POLL_H
#define GAVEL_STORE_POSTGRES_ELECTION_POLL_H

#include "store/postgres/connection/link.h"
#include "store/postgres/sql/sql.h"

/*
 * The cheap poll of a follower. A full check reads pg_locks, for which the server copies the locks
 * of all sessions. So its result is cached, and a poll only asks whether the key is free, and for
 * the version of its row. If neither has changed, the cached NO is repeated. Anything else leads to
 * a new full check, so a poll never takes the lock. On request, it also reads the holder's activity
 * for election/shortcuts.h. This file does no I/O.
 */
struct pg_poll_cache {
    struct store_event answer; /* of the last full check */
    int holder_pid;            /* 0: the lock was free */
    char version[PG_ROW_VERSION_MAX];
    bool released;          /* see pg_poll_expect_successor() */
    int64_t valid_until_ns; /* BOOTTIME, like the next two */
    int64_t row_due_ns;
    int64_t server_due_ns;
};

/* Keeps the NO of a full check, which found the key in `row` of `keys`. */
void pg_poll_remember(struct pg_poll_cache *cache, const struct store_event *answer,
                      const PGresult *keys, int row, int64_t now_ns);
static inline void pg_poll_forget(struct pg_poll_cache *cache) {
    cache->valid_until_ns = 0;
}
/* For a clean release, after which another follower may win. Polls are then enough while
 * the lock is held and the row has no new token, so the losers don't slow down the winner. */
void pg_poll_expect_successor(struct pg_poll_cache *cache, int64_t now_ns);
/* How much this request has to read. */
enum pg_depth pg_poll_depth(const struct pg_poll_cache *cache, const struct pg_params *params,
                            const struct store_request *request, int64_t now_ns);
/* Whether the reply to pg_sql_poll() shows, for its part `i`, that `answer` still holds. If not,
 * it is forgotten. */
[[nodiscard]] bool pg_poll_confirms(struct pg_poll_cache *cache, enum pg_depth depth,
                                    const struct pg_reply *reply, size_t i, int64_t now_ns);

#endif
