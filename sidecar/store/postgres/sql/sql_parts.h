#ifndef GAVEL_STORE_POSTGRES_SQL_SQL_PARTS_H
#define GAVEL_STORE_POSTGRES_SQL_SQL_PARTS_H

#include "store/postgres/sql/sql.h"

/* Shared by the files that implement sql.h. */

#define BEGIN_TRANSACTION "BEGIN ISOLATION LEVEL READ COMMITTED;"
/* Whether a standby confirms the write. */
#define STANDBYS "current_setting('synchronous_standby_names') <> ''"
#define RETURNED_STANDBYS STANDBYS " AS standbys, current_setting('synchronous_commit') AS commit"
/* Changes with what followers report of the row `e`. Unlike xmin, it stays when a probe writes. */
#define ROW_VERSION "concat(e.token, e.clean, e.granted, left(e.holder, 40))"

void pg_sql_literal(struct pg_sql *sql, const char *text);
void pg_sql_identifier(struct pg_sql *sql, const char *name);
/* A condition for the row of this key. */
void pg_sql_key_is(struct pg_sql *sql, const struct pg_key *key);
/* A condition that the server has this identity. */
void pg_sql_server_is(struct pg_sql *sql, const struct pg_peer *peer, const char *server);
/* An expression for the revision of the row `e`. With `watch`, the time of its holder's last
 * message follows, if our role may see it and the message has PG_WATCHABLE. */
void pg_sql_stamp(struct pg_sql *sql, const struct pg_peer *peer, bool watch);
/* The statement for the result `fact`. */
void pg_sql_fact(struct pg_sql *sql, const char *nonce, unsigned refused);
/* Whether the message can do without pg_locks, see sql_probe.c. */
bool pg_sql_is_cheap_probe(const struct pg_params *params, const struct pg_lock_message *message);
/* The WITH query h, which probes the keys in k, and the first columns of the result `key`. */
void pg_sql_cheap_probe(struct pg_sql *sql, const struct pg_peer *peer);
/* The SELECT of pg_sql_begin(), to which the caller may add columns. */
void pg_sql_transaction_settings(struct pg_sql *sql, const struct pg_params *params);
/* Begins a transaction on the second connection. */
void pg_sql_begin(struct pg_sql *sql, const struct pg_params *params);
/* The statement for the result other_key(holder). It has a row if a replica holds this election's
 * lock under another key. */
void pg_sql_other_key(struct pg_sql *sql, const struct pg_params *params,
                      const struct pg_row_job *job);
/* The WITH query o(token, longest_ttl_ms, held): this election's rows under other keys. */
void pg_sql_other_rows(struct pg_sql *sql, const struct pg_params *params,
                       const struct pg_row_job *job);

#endif
