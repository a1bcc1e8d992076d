#ifndef GAVEL_STORE_POSTGRES_POSTGRES_H
#define GAVEL_STORE_POSTGRES_POSTGRES_H

#include "store/store.h"

/*
 * The PostgreSQL store, for version 14 or later. Each election is an advisory lock, and a table
 * keeps the records. All locks share one connection; with --pg-lock transaction each has its own.
 * The manual shows how to find the leader in the database.
 *
 * - A lock lives as long as its session. If the connection is lost, every election on it gets a
 *   LOST event at once.
 * - Tokens, the clean mark and probes that write use a second, short-lived connection, so that no
 *   statement on the first one ever waits.
 * - Followers use a cheap poll, see poll.h.
 * - The store reports no server time. A grant is PRIOR_CLEAN only if the row has the mark of its
 *   current token, from the same run of the same server. Any other grant has to wait.
 * - A probe without a timely reply is UNSURE. The connection is closed only when no lease on it can
 *   still run.
 *
 * The row's token is checked with each probe. The server ends the session of a frozen holder after
 * ttl + margin, but never before its deadline. Followers poll because a blocking wait would pin a
 * snapshot and hold up vacuum. Small records are rows of gavel_job (batches.c). They share the
 * second connection, and a spare one opens if they would delay a grant or a renewal.
 *
 * Named locks (named_locks.c) have a connection of their own. sql_steps.c has the rules of
 * lock_table.c in SQL: one message locks the namespace's header in gavel_lock, and then works in a
 * second statement, which sees all earlier steps. Locks and sessions are hashed into a fixed set of
 * rows, so a missing row is noticed, and updates rarely touch the index. Commits are synchronous,
 * because a server that recovers from the crash of a backend keeps its identity.
 */
extern const struct store_type postgres_store_type;

#endif
