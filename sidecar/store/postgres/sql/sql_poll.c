/*
 * A poll tests a key with a shared lock that ends with the message. So polls do not disturb
 * each other, and leave nothing behind in a pooler's session.
 */
#include "store/postgres/sql/sql_parts.h"

#include <assert.h>
#include <inttypes.h>

#define IS_FREE "pg_catalog.pg_try_advisory_xact_lock_shared"

/* Ends a subquery about the row of `key`, or if that is NULL, of the key in the column k. */
static void add_from_row(struct pg_sql *sql, const struct pg_params *params,
                         const struct pg_key *key) {
    pg_sql_add(sql, " FROM %s e WHERE ", params->table);
    if (key != NULL) {
        pg_sql_key_is(sql, key);
    } else {
        pg_sql_add(sql, "lock_classid = (k >> 32)::int4::oid AND"
                        " lock_objid = (k & 4294967295)::oid AND lock_objsubid = 1");
    }
    pg_sql_add(sql, ")");
}

static void add_version(struct pg_sql *sql, const struct pg_params *params,
                        const struct pg_key *key) {
    pg_sql_add(sql, ", (SELECT " ROW_VERSION);
    add_from_row(sql, params, key);
    pg_sql_add(sql, " AS version");
}

static void add_stamp(struct pg_sql *sql, const struct pg_params *params,
                      const struct pg_peer *peer, const struct pg_key *key, const char *condition) {
    pg_sql_add(sql, ", CASE WHEN %s THEN (SELECT ", condition);
    pg_sql_stamp(sql, peer, true);
    add_from_row(sql, params, key);
    pg_sql_add(sql, " END AS stamp");
}

static void add_unprepared(struct pg_sql *sql, const struct pg_params *params,
                           const struct pg_peer *peer, const struct pg_lock_message *message) {
    const struct pg_key *key = &message->jobs[0].name->key;
    pg_sql_add(sql, "SELECT " IS_FREE "(%s) AS free", key->text);
    if (message->depth >= PG_DEPTH_ROW) {
        add_version(sql, params, key);
    }
    if (message->watch) {
        assert(message->depth >= PG_DEPTH_ROW); /* a stamp says nothing without its grant */
        add_stamp(sql, params, peer, key, "true");
    }
    pg_sql_add(sql, ";");
}

void pg_sql_prepare_poll(struct pg_sql *sql, const struct pg_params *params,
                         const struct pg_peer *peer, const char *statement,
                         const struct pg_key *first) {
    if (params->setup->election_count == 1) {
        pg_sql_add(sql, "PREPARE %s (bool) AS SELECT " IS_FREE "(%s) AS free", statement,
                   first->text);
        add_version(sql, params, first);
        add_stamp(sql, params, peer, first, "$1");
        pg_sql_add(sql, ";");
        return;
    }
    assert(first->objsubid == 1); /* --pg-key is for a single election */
    pg_sql_add(sql, "PREPARE %s (bool, int8[]) AS SELECT " IS_FREE "(k) AS free", statement);
    add_version(sql, params, NULL);
    add_stamp(sql, params, peer, NULL, "$1");
    pg_sql_add(sql, " FROM unnest($2) k;");
}

static void add_alive(struct pg_sql *sql, const struct pg_lock_job *jobs, size_t count) {
    pg_sql_add(sql, "SELECT ARRAY(SELECT pid FROM pg_stat_get_activity(NULL)) @> '{");
    const char *separator = "";
    for (size_t i = 0; i < count; i++) {
        if (jobs[i].holder_pid != 0) {
            pg_sql_add(sql, "%s%d", separator, jobs[i].holder_pid);
            separator = ",";
        }
    }
    pg_sql_add(sql, "}' AS alive;");
}

void pg_sql_count_candidates(struct pg_sql *sql, const struct pg_peer *peer, const char *tag) {
    pg_sql_add(sql,
               "SELECT count(*) AS candidates, count(*) FILTER (WHERE backend_start <"
               " (SELECT backend_start FROM pg_stat_get_activity(pg_backend_pid()))) AS older"
               " FROM pg_stat_get_activity(NULL) WHERE datid = %s AND"
               " strpos(left(query, 100), '%s') > 0;",
               peer->database, tag);
}

static void add_keys(struct pg_sql *sql, const struct pg_lock_job *jobs, size_t count) {
    pg_sql_add(sql, ", '{");
    for (size_t i = 0; i < count; i++) {
        pg_sql_add(sql, "%s%s", i > 0 ? "," : "", jobs[i].name->key.text);
    }
    pg_sql_add(sql, "}'");
}

void pg_sql_poll(struct pg_sql *sql, const struct pg_params *params, const struct pg_peer *peer,
                 const struct pg_lock_message *message, const char *statement) {
    bool transaction = params->options->transaction;
    assert(message->depth < PG_DEPTH_FULL && (!transaction || message->count == 1));
    if (transaction && message->depth >= PG_DEPTH_ROW) {
        pg_sql_add(sql, "SET LOCAL search_path = pg_catalog;SET LOCAL lock_timeout = %" PRId64 ";",
                   params->attempt_ms);
    }
    if (message->depth == PG_DEPTH_SERVER) {
        pg_sql_fact(sql, message->nonce, peer->refused);
        if ((peer->refused & 1U << PG_FEATURE_ACTIVITY) == 0) {
            add_alive(sql, message->jobs, message->count);
        }
    }
    if (transaction) {
        add_unprepared(sql, params, peer, message);
        return;
    }
    pg_sql_add(sql, "EXECUTE %s (%s", statement, message->watch ? "true" : "false");
    if (params->setup->election_count > 1) {
        add_keys(sql, message->jobs, message->count);
    }
    pg_sql_add(sql, ")");
}
