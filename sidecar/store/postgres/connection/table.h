#ifndef GAVEL_STORE_POSTGRES_CONNECTION_TABLE_H
#define GAVEL_STORE_POSTGRES_CONNECTION_TABLE_H

#include "store/postgres/connection/link.h"
#include "store/postgres/sql/sql.h"

/* Checks that gavel's tables are usable, and decides whether to create a missing one. */

enum pg_table_state {
    PG_TABLE_GOOD,
    PG_TABLE_MISSING, /* but the role may create it, and a missing --pg-schema too */
    PG_TABLE_DENIED,  /* missing, and the role may not create it */
    PG_TABLE_UNUSABLE,
};

/* Checks the reply to pg_sql_table(). Unless the table is good, `text` says what is wrong and which
 * file of deploy/sql fixes it. */
enum pg_table_state pg_table_check(const struct pg_table *table, const struct pg_params *params,
                                   const char *role, const struct pg_reply *reply,
                                   char text[PG_TEXT_MAX]);
/* The same for a trial, see records.h. Returns whether the role could use or create the table. */
[[nodiscard]] bool pg_table_try(const struct pg_table *table, const struct pg_params *params,
                                const char *role, const struct pg_reply *reply,
                                char text[PG_TEXT_MAX]);
/* Records the result of a check. Returns true, and says why in `text`, if the table is missing and
 * must not be created yet. A table that vanishes is probably being restored, and pg_restore fails
 * if it finds one of its tables. */
[[nodiscard]] bool pg_table_must_wait(const struct pg_table *table, const struct pg_params *params,
                                      const struct pg_reply *reply, enum pg_table_state state,
                                      char text[PG_TEXT_MAX]);
/* What pg_sql_create() needs to know, according to the same reply. */
struct pg_creation pg_table_creation(const struct pg_reply *reply);
/* Logs a warning and returns true if the reply to pg_sql_exposed() names tables. */
[[nodiscard]] bool pg_table_report_exposed(const struct pg_reply *reply, struct log_limit *limit);
/* Logs a warning if the reply to pg_sql_create() names publications. That is no reason to refuse,
 * because change capture has such publications too, and accepts new tables. */
void pg_table_report_published(const struct pg_reply *reply);
constexpr int PG_CREATIONS_MAX = 2;
/* Whether the reply to pg_sql_create() shows that we or another sidecar have created the table or
 * its schema. The other one may have wanted another table, so it can take two attempts. */
[[nodiscard]] bool pg_table_was_created(const struct pg_reply *reply);

#endif
