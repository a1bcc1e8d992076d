/*
 * An election has one row for each lock key that it has used. Replicas with different values of
 * --pg-key don't exclude each other, so a grant also looks at the rows of the other keys. It takes
 * no lock on them, and so can miss a grant that is made at the same moment.
 */
#include "store/postgres/sql/sql_parts.h"

static void add_other_rows(struct pg_sql *sql, const struct pg_params *params,
                           const struct pg_name *name) {
    pg_sql_add(sql, " FROM %s r WHERE r.name = ", params->table);
    pg_sql_literal(sql, name->name);
    pg_sql_add(sql, " AND r.namespace = ");
    pg_sql_literal(sql, name->namespace_);
    pg_sql_add(sql, " AND NOT (");
    pg_sql_key_is(sql, &name->key);
    pg_sql_add(sql, ")");
}

/* Unlike EXISTS, a count does not become a join. So pg_locks is only read if there is a row. */
static void add_is_held(struct pg_sql *sql, const struct pg_peer *peer) {
    pg_sql_add(sql,
               "(SELECT count(*) > 0 FROM pg_locks WHERE locktype = 'advisory' AND granted AND"
               " mode = 'ExclusiveLock' AND database = %s AND pid = r.backend AND"
               " classid = r.lock_classid AND objid = r.lock_objid AND objsubid = r.lock_objsubid)",
               peer->database);
}

void pg_sql_other_key(struct pg_sql *sql, const struct pg_params *params,
                      const struct pg_row_job *job) {
    pg_sql_add(sql, "SELECT CASE lock_objsubid WHEN 1 THEN"
                    " ((lock_classid::int8 << 32) | lock_objid::int8)::text"
                    " ELSE concat(lock_classid::int4, ', ', lock_objid::int4) END AS other_key,"
                    " left(holder, 300) AS holder");
    add_other_rows(sql, params, job->name);
    pg_sql_add(sql, " AND ");
    add_is_held(sql, job->peer);
    pg_sql_add(sql, " LIMIT 1;");
}

void pg_sql_other_rows(struct pg_sql *sql, const struct pg_params *params,
                       const struct pg_row_job *job) {
    pg_sql_add(sql, "o AS MATERIALIZED (SELECT r.token, r.longest_ttl_ms, ");
    add_is_held(sql, job->peer);
    pg_sql_add(sql, " AS held");
    add_other_rows(sql, params, job->name);
    pg_sql_add(sql, ")");
}
