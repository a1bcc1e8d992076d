/* The statements for small records. */
#include "store/postgres/sql/sql_parts.h"

/* Whether ten connections are left. Only then does a leader keep its second connection between the
 * members' beats. To be safe, all backends count against each limit. */
#define ROOM                                                                                       \
    "(SELECT count(*) + 10 FROM pg_stat_get_backend_idset())"                                      \
    " <= least(current_setting('max_connections')::int,"                                           \
    " (SELECT nullif(rolconnlimit, -1) FROM pg_roles WHERE rolname = session_user),"               \
    " (SELECT nullif(datconnlimit, -1) FROM pg_database WHERE datname = current_database()))"

static void end_batch(struct pg_sql *sql, const struct pg_peer *peer, bool room) {
    pg_sql_add(sql, "SELECT true AS row, current_user AS role, %s AS room, ",
               room ? ROOM : "false");
    pg_sql_server_is(sql, peer, peer->identity);
    pg_sql_add(sql, " AS here, floor(extract(epoch FROM clock_timestamp()) * 1000000)::int8"
                    " AS now_us;COMMIT");
}

void pg_sql_batch_check(struct pg_sql *sql, const struct pg_params *params,
                        const struct pg_peer *peer, const struct pg_table *table) {
    pg_sql_begin(sql, params);
    pg_sql_table(sql, params, table);
    end_batch(sql, peer, false);
}

enum record_work { WORK_READ, WORK_INSERT, WORK_REPLACE };

static bool needs(const struct store_record *record, enum record_work work) {
    if (work == WORK_READ) {
        return true;
    }
    if (!record->replace || record->result == RECORD_WRITTEN) {
        return false;
    }
    return record->expected != NULL ? work == WORK_REPLACE
                                    : work == WORK_INSERT && record->text != NULL;
}

static void add_cell(struct pg_sql *sql, const char *text) {
    pg_sql_add(sql, ", %s", text == NULL ? "NULL" : "");
    if (text != NULL) {
        pg_sql_literal(sql, text);
    }
}

/* Begins a statement with the records that need this work as `w`, and their election as `e`. If
 * there are none, adds nothing and returns false. */
static bool begin_work(struct pg_sql *sql, const struct pg_params *params,
                       const struct store_batch *batch, enum record_work work) {
    bool any = false;
    for (size_t i = 0; i < batch->count; i++) {
        const struct store_record *record = &batch->records[i];
        if (needs(record, work)) {
            pg_sql_add(sql, "%s(%zu", any ? ", " : "WITH w (i, name, before, after) AS (VALUES ",
                       i);
            add_cell(sql, record->name);
            add_cell(sql, work != WORK_READ ? record->expected : NULL);
            add_cell(sql, work != WORK_READ ? record->text : NULL);
            pg_sql_add(sql, ")");
            any = true;
        }
    }
    if (any) {
        pg_sql_add(sql, "), e (namespace, election) AS NOT MATERIALIZED (SELECT ");
        pg_sql_literal(sql, params->setup->namespace_);
        add_cell(sql, params->setup->elections[batch->election]);
        pg_sql_add(sql, ")");
    }
    return any;
}

static void add_may_write(struct pg_sql *sql, const struct pg_peer *peer, bool synchronous) {
    pg_sql_add(sql, "(SELECT ");
    pg_sql_server_is(sql, peer, peer->identity);
    pg_sql_add(sql, "%s)", synchronous ? " AND " STANDBYS : "");
}

#define SAME_RECORD "j.namespace = e.namespace AND j.election = e.election AND j.name = w.name"

/*
 * Batches cannot deadlock. Each inserts first and locks existing rows afterwards, both in the order
 * of the names. A batch that has reached the second part does not see uncommitted inserts, so it
 * never waits for one in the first part.
 *
 * Under READ COMMITTED, a statement that has waited for a row compares it again, so only one of
 * several wins.
 */
void pg_sql_batch(struct pg_sql *sql, const struct pg_params *params, const struct pg_peer *peer,
                  const struct store_batch *batch, bool room) {
    const char *table = params->job_table;
    bool synchronous = params->options->synchronous && !store_batch_is_advice(batch);
    pg_sql_begin(sql, params);
    if (store_batch_is_advice(batch)) { /* a grant may be next, so wait for no disk or standby */
        pg_sql_add(sql,
                   "SELECT set_config('synchronous_commit', 'off', true),"
                   " set_config('lock_timeout', '%d', true);",
                   PG_ADVICE_WAIT_MS);
    }
    bool inserts = begin_work(sql, params, batch, WORK_INSERT);
    if (inserts) {
        pg_sql_add(sql,
                   ", n AS (INSERT INTO %s (namespace, election, name, record)"
                   " SELECT namespace, election, name, after FROM e, w WHERE ",
                   table);
        add_may_write(sql, peer, synchronous);
        pg_sql_add(sql, " ORDER BY name ON CONFLICT (namespace, election, name) DO NOTHING"
                        " RETURNING name) SELECT i AS inserted FROM w JOIN n USING (name);");
    }
    bool replaces = begin_work(sql, params, batch, WORK_REPLACE);
    if (replaces) {
        pg_sql_add(sql,
                   ", l AS MATERIALIZED (SELECT w.* FROM e, w, %s j WHERE " SAME_RECORD
                   " AND j.record = w.before AND ",
                   table);
        add_may_write(sql, peer, synchronous);
        pg_sql_add(sql,
                   " ORDER BY j.name FOR UPDATE OF j),"
                   " u AS (UPDATE %s j SET record = w.after FROM e, l w WHERE " SAME_RECORD
                   " AND w.after IS NOT NULL RETURNING w.i),"
                   " d AS (DELETE FROM %s j USING e, l w WHERE " SAME_RECORD
                   " AND w.after IS NULL RETURNING w.i)"
                   " SELECT i AS replaced FROM u UNION ALL SELECT i FROM d;",
                   table, table);
    }
    if ((inserts || replaces) && synchronous) {
        pg_sql_add(sql, "SELECT " RETURNED_STANDBYS ";");
    }
    (void)begin_work(sql, params, batch, WORK_READ);
    pg_sql_add(sql,
               " SELECT left(j.record, %d) AS found FROM e CROSS JOIN w"
               " LEFT JOIN %s j ON " SAME_RECORD " ORDER BY w.i;",
               STORE_RECORD_TEXT_MAX + 1, table);
    end_batch(sql, peer, room);
}
