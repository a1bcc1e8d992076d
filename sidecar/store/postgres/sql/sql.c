#include "store/postgres/sql/sql.h"

#include "base/memory.h"
#include "base/minmax.h"
#include "election/election.h"
#include "store/postgres/sql/sql_parts.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define STATEMENT_EXTRA_MS 1000
#define CONNECT_STEP_MIN_NS (2 * NS_PER_S)
#define SILENCE_MIN_NS NS_PER_S

const struct pg_table pg_election_table = {
    .id = PG_ELECTION_TABLE,
    .name = "gavel_election",
    .sql = pg_election_sql,
    .columns = "backend clean granted holder lock_classid lock_objid lock_objsubid "
               "longest_ttl_ms name namespace nonce prior seen server token ttl_ms",
    .privileges = "SELECT, INSERT and UPDATE",
};

const struct pg_table pg_job_table = {
    .id = PG_JOB_TABLE,
    .name = "gavel_job",
    .sql = pg_job_sql,
    .columns = "election name namespace record",
    .privileges = "SELECT, INSERT, UPDATE and DELETE",
    .deletes = true,
};

const struct pg_table pg_lock_table = {
    .id = PG_LOCK_TABLE,
    .name = "gavel_lock",
    .sql = pg_lock_sql,
    .columns = "epoch items namespace open part server tick token",
    .privileges = "SELECT, INSERT and UPDATE",
};

static char *qualify(const struct pg_params *params, const struct pg_table *table) {
    struct pg_sql name = {0};
    pg_sql_identifier(&name, pg_schema(params));
    pg_sql_add(&name, ".%s", table->name);
    return name.text;
}

void pg_params_init(struct pg_params *params, const struct store_setup *setup) {
    assert(setup->ttl_ns > 0);
    static const struct pg_options none;
    memset(params, 0, sizeof *params);
    params->setup = setup;
    params->options = setup->settings != NULL ? setup->settings : &none;
    params->history = memory_zeroed(1, sizeof *params->history);
    params->table = qualify(params, &pg_election_table);
    params->job_table = qualify(params, &pg_job_table);
    params->lock_table = qualify(params, &pg_lock_table);
    if (params->options->sequence[0] != '\0') {
        struct pg_sql sequence = {0};
        pg_sql_literal(&sequence, params->options->sequence);
        params->sequence = sequence.text;
    }
    int64_t attempt_ns = setup->ttl_ns / 6;
    attempt_ns = attempt_ns < 2 * NS_PER_S ? attempt_ns : 2 * NS_PER_S;
    params->attempt_ms = attempt_ns / NS_PER_MS;
    params->statement_ms = max_i64(setup->ttl_ns - setup->margin_ns, attempt_ns) / NS_PER_MS;
    params->lease_ms = (setup->ttl_ns + setup->margin_ns + NS_PER_MS - 1) / NS_PER_MS;
    params->ttl_ms = (setup->ttl_ns + NS_PER_MS - 1) / NS_PER_MS;
    /* A lease has to cover two round trips, so a slower server cannot keep a leader. */
    params->connect_step_ns = max_i64(setup->ttl_ns / 2, CONNECT_STEP_MIN_NS);
    params->silence_ns = max_i64(setup->ttl_ns, SILENCE_MIN_NS);
}

void pg_params_finish(struct pg_params *params) {
    free(params->history);
    free(params->table);
    free(params->job_table);
    free(params->lock_table);
    free(params->sequence);
}

static const struct {
    const char *name;
    const char *sql;
} features[PG_FEATURE_COUNT] = {
    [PG_FEATURE_SYSTEM] = {"pg_control_system()",
                           "(SELECT system_identifier FROM pg_catalog.pg_control_system())"},
    [PG_FEATURE_TIMELINE] = {"pg_walfile_name(pg_current_wal_lsn())",
                             "pg_catalog.substr(pg_catalog.pg_walfile_name("
                             "pg_catalog.pg_current_wal_lsn()), 1, 8)"},
    [PG_FEATURE_START] = {"pg_postmaster_start_time()",
                          "pg_catalog.to_char(pg_catalog.timezone('UTC',"
                          " pg_catalog.pg_postmaster_start_time()), 'YYYYMMDDHH24MISSUS')"},
    /* Identifies the backend. Its pid alone could be reused. */
    [PG_FEATURE_ACTIVITY] = {"pg_stat_get_activity()",
                             "(SELECT pg_catalog.concat_ws('/', pid, pg_catalog.to_char("
                             "pg_catalog.timezone('UTC', backend_start), 'YYYYMMDDHH24MISSUS'))"
                             " FROM pg_catalog.pg_stat_get_activity(pg_catalog.pg_backend_pid()))"},
    [PG_FEATURE_STANDBYS] = {"pg_stat_get_wal_senders()", "(SELECT pg_catalog.count(*) FROM"
                                                          " pg_catalog.pg_stat_get_wal_senders())"},
    [PG_FEATURE_CLIENT_CHECK] = {"client_connection_check_interval",
                                 "pg_catalog.set_config('client_connection_check_interval',"
                                 " '1000', true)"},
    [PG_FEATURE_TCP] = {"tcp_user_timeout and tcp_keepalives_*",
                        "pg_catalog.concat(pg_catalog.set_config('tcp_keepalives_idle', '9', true),"
                        " pg_catalog.set_config('tcp_keepalives_interval', '9', true),"
                        " pg_catalog.set_config('tcp_keepalives_count', '3', true),"
                        " pg_catalog.set_config('tcp_user_timeout', '9000', true))"},
};

void pg_sql_try_feature(struct pg_sql *sql, enum pg_feature feature) {
    assert(feature < PG_FEATURE_COUNT);
    pg_sql_add(sql, "SELECT %s AS extra;", features[feature].sql);
}

const char *pg_feature_name(enum pg_feature feature) {
    assert(feature < PG_FEATURE_COUNT);
    return features[feature].name;
}

static const char *feature_or(unsigned refused, enum pg_feature feature, const char *instead) {
    return (refused & 1U << feature) != 0 ? instead : features[feature].sql;
}

/* The identity changes with a restart, a promotion or another cluster. */
static void add_identity(struct pg_sql *sql, unsigned refused) {
    pg_sql_add(sql,
               "CASE WHEN pg_catalog.pg_is_in_recovery() THEN '' ELSE"
               " pg_catalog.concat_ws('/', %s, %s, %s) END",
               feature_or(refused, PG_FEATURE_SYSTEM, "'-'"),
               feature_or(refused, PG_FEATURE_TIMELINE, "'-'"),
               feature_or(refused, PG_FEATURE_START, "'-'"));
}

/*
 * Counts the servers that may be promoted. Logical replication has a database, and backups and
 * archives replay nothing. A role without pg_read_all_stats does not see that, so the usual names
 * of such programs count.
 */
static void add_standbys(struct pg_sql *sql, unsigned refused) {
    if ((refused & (1U << PG_FEATURE_STANDBYS | 1U << PG_FEATURE_ACTIVITY)) != 0) {
        /* If unknown, assume a standby: a needless warning does no harm. */
        pg_sql_add(sql, "%s", feature_or(refused, PG_FEATURE_STANDBYS, "'-'"));
        return;
    }
    pg_sql_add(sql, "(SELECT pg_catalog.count(*) FROM pg_catalog.pg_stat_get_wal_senders() AS w"
                    " LEFT JOIN LATERAL pg_catalog.pg_stat_get_activity(w.pid) AS a ON true"
                    " WHERE a.datid IS NULL AND CASE WHEN w.state IS NULL THEN"
                    " (a.application_name OPERATOR(pg_catalog.<>) ALL (ARRAY['pg_receivewal',"
                    " 'pg_basebackup', 'barman_receive_wal', 'barman_streaming_backup']))"
                    " IS NOT FALSE ELSE w.state OPERATOR(pg_catalog.<>) 'backup' AND"
                    " w.replay_lsn IS NOT NULL END)");
}

/* Facts that every message reads. session_check.c finds out which of them are refused. */
static void add_common_facts(struct pg_sql *sql, unsigned refused) {
    pg_sql_add(sql, "%s AS backend, ",
               feature_or(refused, PG_FEATURE_ACTIVITY,
                          "pg_catalog.concat_ws('/', pg_catalog.pg_backend_pid(), '-')"));
    add_identity(sql, refused);
    pg_sql_add(sql, " AS identity, pg_catalog.pg_is_in_recovery() AS recovery, ");
    add_standbys(sql, refused);
    pg_sql_add(sql, " AS standbys");
}

void pg_sql_facts(struct pg_sql *sql, unsigned refused) {
    pg_sql_add(sql, "SELECT pg_catalog.pg_backend_pid() AS pid, ");
    add_common_facts(sql, refused);
    pg_sql_add(sql, ", pg_catalog.current_setting('transaction_read_only') AS read_only,"
                    " pg_catalog.current_setting('server_version_num') AS version,"
                    " (SELECT oid FROM pg_catalog.pg_database WHERE datname"
                    " OPERATOR(pg_catalog.=) pg_catalog.current_database()) AS database,"
                    " (SELECT pg_catalog.count(*) FROM pg_catalog.pg_locks WHERE locktype"
                    " OPERATOR(pg_catalog.=) 'advisory' AND pid OPERATOR(pg_catalog.=)"
                    " pg_catalog.pg_backend_pid()) AS held, current_user AS role,"
                    " pg_catalog.current_setting('" PG_MARK "', true) AS mark;");
}

const char *const pg_web_roles[PG_WEB_ROLES] = {"anon", "authenticated"};

/* The oid of a web role. NULL if there is no such role, or if it is our own. */
static void add_web_role(struct pg_sql *sql, size_t index) {
    pg_sql_add(sql,
               "CASE WHEN current_user OPERATOR(pg_catalog.<>) '%s' THEN"
               " pg_catalog.to_regrole('%s') END",
               pg_web_roles[index], pg_web_roles[index]);
}

void pg_sql_exposed(struct pg_sql *sql, const struct pg_params *params) {
    pg_sql_add(sql, "SELECT pg_catalog.string_agg(DISTINCT pg_catalog.format('%%I.%%I', n.nspname,"
                    " c.relname), ', ') AS exposed, pg_catalog.string_agg(DISTINCT"
                    " r.id::pg_catalog.text, ', ') AS roles FROM (VALUES ");
    for (size_t i = 0; i < PG_WEB_ROLES; i++) {
        pg_sql_add(sql, "%s(", i > 0 ? ", " : "");
        add_web_role(sql, i);
        pg_sql_add(sql, ")");
    }
    pg_sql_add(sql, ") r (id), pg_catalog.pg_namespace n JOIN pg_catalog.pg_class c"
                    " ON c.relnamespace OPERATOR(pg_catalog.=) n.oid"
                    " WHERE c.relname OPERATOR(pg_catalog.~) '^gavel_'"
                    " AND c.relkind OPERATOR(pg_catalog.=) 'r' AND NOT c.relrowsecurity"
                    " AND pg_catalog.has_schema_privilege(r.id, n.oid, 'USAGE')"
                    " AND pg_catalog.has_table_privilege(r.id, c.oid, 'INSERT, UPDATE, DELETE')"
                    " AND n.nspname OPERATOR(pg_catalog.=) ");
    pg_sql_literal(sql, pg_schema(params));
    pg_sql_add(sql, ";");
}

/* A schema in which the role may create tables, preferably the one with its name. */
#define OWN_SCHEMA                                                                                 \
    "SELECT o.nspname FROM pg_catalog.pg_namespace o"                                              \
    " WHERE NOT pg_catalog.starts_with(o.nspname, 'pg_')"                                          \
    " AND pg_catalog.has_schema_privilege(o.oid, 'CREATE')"                                        \
    " ORDER BY o.nspname OPERATOR(pg_catalog.<>) current_user, o.nspname LIMIT 1"

/* The names of gavel's tables in the schema n. */
#define PRESENT_TABLES                                                                             \
    "SELECT pg_catalog.string_agg(t.relname, ' ') FROM pg_catalog.pg_class t"                      \
    " WHERE t.relnamespace OPERATOR(pg_catalog.=) n.oid"                                           \
    " AND t.relname OPERATOR(pg_catalog.=) ANY ('{gavel_election,gavel_job,gavel_lock}')"

#define MAY_READ(catalog)                                                                          \
    "pg_catalog.has_table_privilege(pg_catalog.to_regclass('pg_catalog." catalog "'), 'SELECT')"

void pg_sql_table(struct pg_sql *sql, const struct pg_params *params,
                  const struct pg_table *table) {
    pg_sql_add(sql, "SELECT c.relkind AS kind, c.relpersistence AS persistence,");
    for (size_t i = 0; i < PG_WEB_ROLES; i++) {
        pg_sql_add(sql, " ");
        add_web_role(sql, i);
        pg_sql_add(sql, " IS NOT NULL AS %s,", pg_web_roles[i]);
    }
    pg_sql_add(sql,
               " pg_catalog.has_table_privilege(c.oid, 'SELECT') AND"
               " pg_catalog.has_table_privilege(c.oid, 'INSERT') AND"
               " pg_catalog.has_table_privilege(c.oid, 'UPDATE')%s AS granted,"
               " pg_catalog.has_schema_privilege(n.oid, 'USAGE') AS usage,"
               " n.oid IS NULL AS no_schema, CASE WHEN n.oid IS NULL THEN"
               " pg_catalog.has_database_privilege(pg_catalog.current_database(), 'CREATE')"
               " ELSE pg_catalog.has_schema_privilege(n.oid, 'CREATE') END AS creates,"
               " CASE WHEN c.oid IS NULL THEN (" OWN_SCHEMA ") END AS own_schema,"
               " (" PRESENT_TABLES ") AS present,"
               " %s AS sees_publications, %s AS sees_published_schemas,"
               " (SELECT pg_catalog.string_agg(attname, ' ' ORDER BY attname)"
               " FROM pg_catalog.pg_attribute WHERE attrelid OPERATOR(pg_catalog.=) c.oid"
               " AND attnum OPERATOR(pg_catalog.>) 0 AND NOT attisdropped) AS columns"
               " FROM (SELECT) one LEFT JOIN (pg_catalog.pg_namespace n"
               " LEFT JOIN pg_catalog.pg_class c"
               " ON c.relnamespace OPERATOR(pg_catalog.=) n.oid AND c.relname"
               " OPERATOR(pg_catalog.=) '%s') ON n.nspname OPERATOR(pg_catalog.=) ",
               table->deletes ? " AND pg_catalog.has_table_privilege(c.oid, 'DELETE')" : "",
               MAY_READ("pg_publication"), MAY_READ("pg_publication_namespace"), table->name);
    pg_sql_literal(sql, pg_schema(params));
    pg_sql_add(sql, ";");
}

void pg_sql_sequence(struct pg_sql *sql, const struct pg_params *params) {
    if (params->sequence != NULL) {
        pg_sql_add(sql,
                   "SELECT c.relkind AS sequence, c.relpersistence AS persistence, s.seqcache"
                   " AS cache, s.seqincrement AS step, s.seqcycle AS cycle,"
                   " pg_catalog.has_sequence_privilege(c.oid, 'USAGE') AS granted"
                   " FROM (SELECT pg_catalog.to_regclass(%s) AS oid) n"
                   " LEFT JOIN pg_catalog.pg_class c ON c.oid OPERATOR(pg_catalog.=) n.oid"
                   " LEFT JOIN pg_catalog.pg_sequence s ON s.seqrelid OPERATOR(pg_catalog.=)"
                   " n.oid;",
                   params->sequence);
    }
}

/* The view pg_publication_tables needs a further right, and may wait for each published table. */
static void add_publications(struct pg_sql *sql, const struct pg_params *params,
                             const struct pg_table *table, bool of_schemas) {
    pg_sql_add(sql,
               "SELECT pg_catalog.format('%%I.%s', nspname) AS published,"
               " pg_catalog.left(pg_catalog.string_agg(pubname, ', ' ORDER BY pubname), 300)"
               " AS publications FROM pg_catalog.pg_publication p, pg_catalog.pg_namespace n"
               " WHERE (puballtables",
               table->name);
    if (of_schemas) {
        pg_sql_add(sql, " OR (p.oid, n.oid) OPERATOR(pg_catalog.=) ANY"
                        " (SELECT pnpubid, pnnspid FROM pg_catalog.pg_publication_namespace)");
    }
    pg_sql_add(sql, ") AND nspname OPERATOR(pg_catalog.=) ");
    pg_sql_literal(sql, pg_schema(params));
    pg_sql_add(sql, " GROUP BY 1;");
}

void pg_sql_create(struct pg_sql *sql, const struct pg_params *params, const struct pg_table *table,
                   struct pg_creation creation) {
    static const char create[] = "CREATE TABLE IF NOT EXISTS";
    char name[64];
    char *qualified = qualify(params, table);
    const char *from = strstr(table->sql, create);
    assert(from != NULL);
    from += sizeof create - 1;
    if (creation.schema) {
        pg_sql_add(sql, "CREATE SCHEMA IF NOT EXISTS ");
        pg_sql_identifier(sql, pg_schema(params));
        pg_sql_add(sql, ";");
    }
    /* If somebody else has just created the table, an error must keep us from revoking. */
    pg_sql_add(sql, "%s", creation.web_roles != 0 ? "CREATE TABLE" : create);
    (void)snprintf(name, sizeof name, "public.%s", table->name);
    for (const char *at = strstr(from, name); at != NULL; at = strstr(from, name)) {
        pg_sql_add(sql, "%.*s%s", (int)(at - from), from, qualified);
        from = at + strlen(name);
    }
    pg_sql_add(sql, "%s", from);
    for (size_t i = 0; i < PG_WEB_ROLES; i++) {
        if ((creation.web_roles & 1U << i) != 0) {
            pg_sql_add(sql, "REVOKE ALL ON %s FROM %s;", qualified, pg_web_roles[i]);
        }
    }
    if (creation.sees_publications) {
        add_publications(sql, params, table, creation.sees_published_schemas);
    }
    free(qualified);
}

static void add_setting(struct pg_sql *sql, const char *name, int64_t number, bool local) {
    pg_sql_add(sql, ", pg_catalog.set_config('%s', '%" PRId64 "', %s)", name, number,
               local ? "true" : "false");
}

/* Adds a column that disables transaction_timeout (PostgreSQL 17). Only 0 stops the timer of a
 * transaction that is already open. */
static void add_no_transaction_timeout(struct pg_sql *sql, bool local) {
    pg_sql_add(sql,
               ", CASE WHEN pg_catalog.current_setting('transaction_timeout', true) IS NOT NULL"
               " THEN pg_catalog.set_config('transaction_timeout', '0', %s) END",
               local ? "true" : "false");
}

void pg_sql_settings(struct pg_sql *sql, const struct pg_params *params, unsigned refused,
                     bool local) {
    int64_t second_ms = NS_PER_S / NS_PER_MS;
    int64_t idle_s = (params->ttl_ms + 2 * second_ms - 1) / (2 * second_ms);
    pg_sql_add(sql, "SELECT pg_catalog.set_config('search_path', 'pg_catalog', %s) AS path",
               local ? "true" : "false");
    add_setting(sql, "idle_session_timeout", params->lease_ms, local);
    add_setting(sql, "idle_in_transaction_session_timeout", params->lease_ms, local);
    add_setting(sql, "statement_timeout", params->statement_ms, local);
    add_setting(sql, "lock_timeout", params->attempt_ms, local);
    add_setting(sql, "jit", 0, local);
    if ((refused & 1U << PG_FEATURE_CLIENT_CHECK) == 0) {
        add_setting(sql, "client_connection_check_interval", params->attempt_ms, local);
    }
    /* The server must not drop the connection before the lease expires, because the holder may
     * still be alive. */
    if ((refused & 1U << PG_FEATURE_TCP) == 0) {
        add_setting(sql, "tcp_keepalives_idle", idle_s, local);
        add_setting(sql, "tcp_keepalives_interval", (idle_s + 1) / 2, local);
        add_setting(sql, "tcp_keepalives_count", 3, local);
        add_setting(sql, "tcp_user_timeout", params->lease_ms, local);
    }
    if (!local) { /* or the server may plan a prepared poll again each time */
        pg_sql_add(sql, ", pg_catalog.set_config('plan_cache_mode', 'force_generic_plan', false)");
    }
    add_no_transaction_timeout(sql, local);
    pg_sql_add(sql, ";");
}

void pg_sql_read_settings(struct pg_sql *sql) {
    pg_sql_add(sql, "SELECT name AS settings, setting FROM pg_catalog.pg_settings WHERE name IN"
                    " ('idle_session_timeout', 'idle_in_transaction_session_timeout',"
                    " 'statement_timeout', 'lock_timeout', 'client_connection_check_interval',"
                    " 'tcp_user_timeout', 'transaction_timeout', 'search_path');");
}

/* The lease connection. */

void pg_sql_fact(struct pg_sql *sql, const char *nonce, unsigned refused) {
    pg_sql_add(sql, "SELECT '%s' AS fact, ", nonce);
    add_common_facts(sql, refused);
    /* Not transaction_read_only, which --pg-lock transaction turns on itself. */
    pg_sql_add(sql, ", pg_catalog.current_setting('default_transaction_read_only') AS read_only;");
}

/* The job's index, its key as pg_locks shows it, and the arguments of the lock functions. */
static void add_key_row(struct pg_sql *sql, const struct pg_name *name, size_t i, bool first) {
    pg_sql_add(sql, "%s(%zu, %" PRIu32 "::oid, %" PRIu32 "::oid, %u::int2, %s)", first ? "" : ", ",
               i, name->key.classid, name->key.objid, name->key.objsubid, name->key.text);
}

/* xmin changes with each write, even one that restores old values. */
void pg_sql_stamp(struct pg_sql *sql, const struct pg_peer *peer, bool watch) {
    if (!watch || (peer->refused & 1U << PG_FEATURE_ACTIVITY) != 0) {
        pg_sql_add(sql, "e.xmin");
        return;
    }
    pg_sql_add(sql,
               "concat(e.xmin, ' ', (SELECT (extract(epoch FROM a.query_start) * 1000000)::int8"
               " FROM pg_stat_get_activity(e.backend) a WHERE a.pid = e.backend AND"
               " starts_with(a.query, '" PG_WATCHABLE "')))");
}

/* Finds the holders of each key in `k`. It sorts keys and locks together, because the server has no
 * statistics of pg_locks, and in a join would compare every key with every lock. */
static void add_holders(struct pg_sql *sql, const struct pg_peer *peer) {
    bool names = (peer->refused & 1U << PG_FEATURE_ACTIVITY) == 0;
    pg_sql_add(sql,
               "h AS (SELECT i, c, o, s, count(*) FILTER (WHERE pid = pg_backend_pid() AND"
               " mode = 'ExclusiveLock') OVER w AS own,"
               " min(pid) FILTER (WHERE pid <> pg_backend_pid()) OVER w AS other"
               " FROM (SELECT i, c, o, s, NULL::int4 AS pid, NULL::text AS mode FROM k UNION ALL"
               " SELECT NULL, classid, objid, objsubid, pid, mode FROM pg_catalog.pg_locks"
               " WHERE locktype = 'advisory' AND granted AND database = %s) l"
               " WINDOW w AS (PARTITION BY c, o, s))"
               " SELECT h.i AS key, h.own, h.other, %s AS application",
               peer->database,
               names ? "(SELECT application_name FROM pg_stat_get_activity(h.other)"
                       " WHERE h.other IS NOT NULL)"
                     : "NULL");
}

static void add_key_query(struct pg_sql *sql, const struct pg_params *params,
                          const struct pg_peer *peer, const struct pg_lock_message *message,
                          bool rows, bool watch) {
    pg_sql_add(sql, "WITH k (i, c, o, s, a) AS (VALUES ");
    for (size_t i = 0; i < message->count; i++) {
        add_key_row(sql, message->jobs[i].name, i, i == 0);
    }
    pg_sql_add(sql, "), ");
    if (pg_sql_is_cheap_probe(params, message)) {
        pg_sql_cheap_probe(sql, peer);
    } else {
        add_holders(sql, peer);
    }
    /* Others may have written long strings to the table, so limit the size of the reply. */
    if (rows) {
        pg_sql_add(sql, ", left(e.namespace, 300) AS namespace, left(e.name, 300) AS name, e.token,"
                        " left(e.holder, 300) AS holder, left(e.nonce, 300) AS nonce,"
                        " e.longest_ttl_ms, " ROW_VERSION " AS version,"
                        " e.backend, CASE WHEN isfinite(e.granted) THEN"
                        " floor(extract(epoch FROM e.granted) * 1000)::int8 END AS granted_ms,"
                        " e.clean, ");
        pg_sql_stamp(sql, peer, watch);
        pg_sql_add(sql, " AS stamp");
    }
    pg_sql_add(sql, " FROM h");
    if (rows) {
        pg_sql_add(sql,
                   " LEFT JOIN %s e ON e.lock_classid = h.c AND e.lock_objid = h.o AND"
                   " e.lock_objsubid = h.s",
                   params->table);
    }
    pg_sql_add(sql, " WHERE h.i IS NOT NULL;");
}

/* Begins a statement that locks or unlocks the keys in the rows that follow. It never locks twice,
 * because locks stack, and returns NULL for a lock that we hold. */
static void begin_action(struct pg_sql *sql, const struct pg_params *params,
                         enum pg_lock_action action, const char *arguments) {
    if (action == PG_UNLOCK) {
        pg_sql_add(sql, "SELECT i AS unlocked, pg_catalog.pg_advisory_unlock(%s)", arguments);
    } else {
        pg_sql_add(sql,
                   "SELECT i AS tried, CASE WHEN NOT pg_is_in_recovery() AND (c, o, s) NOT IN"
                   " (SELECT classid, objid, objsubid FROM pg_locks WHERE locktype = 'advisory'"
                   " AND pid = pg_backend_pid()) THEN pg_try_advisory_%slock(%s) END",
                   params->options->transaction ? "xact_" : "", arguments);
    }
    pg_sql_add(sql, " AS yes FROM (VALUES ");
}

static void add_actions(struct pg_sql *sql, const struct pg_params *params,
                        const struct pg_lock_job *jobs, size_t count, enum pg_lock_action action) {
    const char *arguments = jobs[0].name->key.objsubid == 2 ? "a, b" : "a";
    bool first = true;
    for (size_t i = 0; i < count; i++) {
        assert(jobs[i].name->key.objsubid == jobs[0].name->key.objsubid);
        if (jobs[i].action != action) {
            continue;
        }
        if (first) {
            begin_action(sql, params, action, arguments);
        }
        add_key_row(sql, jobs[i].name, i, first);
        first = false;
    }
    if (!first) {
        pg_sql_add(sql, ") k (i, c, o, s, %s);", arguments);
    }
}

/* --pg-lock transaction: a transaction holds the lock and stays open as long as the lock is held.
 * It does not read the table, because that would keep a lock on the table too. */
static void add_transaction(struct pg_sql *sql, const struct pg_params *params,
                            const struct pg_peer *peer, const struct pg_lock_job *job,
                            bool in_transaction) {
    if (in_transaction && job->action == PG_UNLOCK) {
        pg_sql_add(sql, "SELECT 0 AS unlocked, true AS yes;ROLLBACK;");
    }
    if (!in_transaction || job->action == PG_UNLOCK) {
        pg_sql_add(sql, "BEGIN ISOLATION LEVEL READ COMMITTED READ ONLY;");
        pg_sql_settings(sql, params, peer->refused, true);
    }
    if (job->action == PG_TRY) {
        add_actions(sql, params, job, 1, PG_TRY);
    }
}

void pg_sql_locks(struct pg_sql *sql, const struct pg_params *params, const struct pg_peer *peer,
                  const struct pg_lock_message *message, bool in_transaction) {
    const struct pg_lock_job *jobs = message->jobs;
    size_t count = message->count;
    assert(count > 0);
    assert(!params->options->transaction || count == 1);
    bool rows = true;
    bool ends = false;
    if (params->options->transaction) {
        rows = jobs[0].action == PG_INSPECT && !jobs[0].held;
        ends = rows || jobs[0].action == PG_UNLOCK;
        add_transaction(sql, params, peer, &jobs[0], in_transaction);
    } else {
        add_actions(sql, params, jobs, count, PG_UNLOCK);
        add_actions(sql, params, jobs, count, PG_TRY);
    }
    pg_sql_fact(sql, message->nonce, peer->refused);
    /* A transaction keeps showing the activity as it was when it first read it. */
    bool watch = message->watch && !in_transaction;
    add_key_query(sql, params, peer, message, rows && !peer->no_table, watch);
    if (ends) {
        pg_sql_add(sql, "ROLLBACK");
    }
}

/* The second connection: token rule, clean mark, and probes that write. */

/* Only with --pg-synchronous, because a server may refuse to show its settings. */
static const char *returned_standbys(const struct pg_params *params) {
    return params->options->synchronous ? ", " RETURNED_STANDBYS : "";
}

/*
 * The settings that a transaction depends on. They are set inside it, so that no pooler, URL or
 * default can change them.
 *
 * - synchronous_commit: with a role's default of off, a crash could forge the token and the mark.
 * - client_min_messages: with error, the server would not warn about an unconfirmed commit.
 * - lock_timeout: waiting for the row ends before the request times out, which leaves time to
 *   release the lock.
 * - statement_timeout: leaves time for the slow first statement of a new backend.
 * - jit: beside many rows, the server would spend a second compiling a statement that needs one.
 */
void pg_sql_transaction_settings(struct pg_sql *sql, const struct pg_params *params) {
    pg_sql_add(sql,
               "SELECT pg_catalog.set_config('search_path', 'pg_catalog', true) AS path,"
               " pg_catalog.set_config('lock_timeout', '%" PRId64 "', true),"
               " pg_catalog.set_config('statement_timeout', '%" PRId64 "', true),"
               " pg_catalog.set_config('idle_in_transaction_session_timeout', '%" PRId64 "', true),"
               " pg_catalog.set_config('client_min_messages', '" PG_MESSAGES "', true) AS messages,"
               " pg_catalog.set_config('synchronous_commit', CASE"
               " pg_catalog.current_setting('synchronous_commit') WHEN 'remote_apply' THEN"
               " 'remote_apply' ELSE 'on' END, true)",
               params->attempt_ms / 2, params->statement_ms + STATEMENT_EXTRA_MS, params->lease_ms);
    add_setting(sql, "jit", 0, true);
    add_no_transaction_timeout(sql, true);
}

void pg_sql_begin(struct pg_sql *sql, const struct pg_params *params) {
    pg_sql_add(sql, BEGIN_TRANSACTION);
    pg_sql_transaction_settings(sql, params);
    pg_sql_add(sql, ";");
}

/* Whether the backend of the lease connection holds the key, as seen from this connection. This
 * proves that both reach the same server. */
static void add_lock_held(struct pg_sql *sql, const struct pg_row_job *job) {
    pg_sql_add(sql,
               "EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND granted AND"
               " mode = 'ExclusiveLock' AND database = %s AND pid = %d AND classid = %" PRIu32
               "::oid AND objid = %" PRIu32 "::oid AND objsubid = %u)",
               job->peer->database, job->peer->pid, job->name->key.classid, job->name->key.objid,
               job->name->key.objsubid);
}

void pg_sql_server_is(struct pg_sql *sql, const struct pg_peer *peer, const char *server) {
    add_identity(sql, peer->refused);
    pg_sql_add(sql, " = ");
    pg_sql_literal(sql, server);
}

static void add_same_server(struct pg_sql *sql, const struct pg_row_job *job, const char *server) {
    pg_sql_server_is(sql, job->peer, server);
}

/* Begins a statement with pg_sql_other_rows() and x(least): the token rule, without the token of
 * our own row. x is empty while the election is held under another key. */
static void add_min_token(struct pg_sql *sql, const struct pg_params *params,
                          const struct pg_row_job *job) {
    pg_sql_add(sql, "WITH ");
    pg_sql_other_rows(sql, params, job);
    pg_sql_add(sql,
               ", x AS MATERIALIZED (SELECT greatest((SELECT max(token) + 1 FROM o), %" PRIu64
               ", %" PRIu64 ", floor(extract(epoch FROM clock_timestamp()) * 1000)::int8",
               job->seen_token + 1, params->setup->token_floor);
    if (params->sequence != NULL) {
        pg_sql_add(sql, ", nextval(%s::regclass)", params->sequence);
    }
    pg_sql_add(sql, ") AS least WHERE NOT EXISTS (SELECT FROM o WHERE held))");
}

static void end_transaction(struct pg_sql *sql, const struct pg_params *params,
                            const struct pg_row_job *job) {
    if (params->options->synchronous) {
        pg_sql_add(sql, "SELECT " RETURNED_STANDBYS ";");
    }
    pg_sql_add(sql, "SELECT left(namespace, 300) AS row, left(name, 300) AS name, token,"
                    " left(nonce, 300) AS nonce, ");
    add_lock_held(sql, job);
    pg_sql_add(sql, " AS held, ");
    add_same_server(sql, job, job->peer->identity);
    pg_sql_add(sql, " AS here FROM %s WHERE ", params->table);
    pg_sql_key_is(sql, &job->name->key);
    pg_sql_add(sql, ";COMMIT");
}

/* The row `e` is not about the election's last grant, so it can't show how that ended. */
#define LATER_UNDER_OTHER_KEY "e.token <= (SELECT max(token) FROM o)"

/* The grant that a mint replaces. Without FOR UPDATE we could miss a write that is still
 * committing, and trust notes that it has made wrong. */
static void add_previous(struct pg_sql *sql, const struct pg_params *params,
                         const struct pg_row_job *job, const char *explain) {
    pg_sql_add(sql,
               "%sSELECT token AS previous, left(holder, 300) AS holder, token,"
               " left(nonce, 300) AS nonce, xmin AS stamp FROM %s WHERE ",
               explain, params->table);
    pg_sql_key_is(sql, &job->name->key);
    pg_sql_add(sql, " AND nonce <> '%s' FOR UPDATE;", job->nonce);
}

static void add_mint(struct pg_sql *sql, const struct pg_params *params,
                     const struct pg_row_job *job, const char *explain) {
    const struct pg_key *key = &job->name->key;
    /* Without a unique identity no clean mark counts. */
    bool unique = pg_identity_is_unique(job->peer->refused);
    pg_sql_begin(sql, params);
    add_previous(sql, params, job, explain);
    pg_sql_other_key(sql, params, job);
    pg_sql_add(sql, "%s", explain);
    add_min_token(sql, params, job);
    pg_sql_add(sql,
               " INSERT INTO %s AS e (lock_classid, lock_objid, lock_objsubid,"
               " namespace, name, token, holder, nonce, backend, ttl_ms, longest_ttl_ms, granted,"
               " seen, clean, prior, server) SELECT %" PRIu32 "::oid, %" PRIu32 "::oid, %u, ",
               params->table, key->classid, key->objid, key->objsubid);
    pg_sql_literal(sql, job->name->namespace_);
    pg_sql_add(sql, ", ");
    pg_sql_literal(sql, job->name->name);
    pg_sql_add(sql, ", least, ");
    pg_sql_literal(sql, params->setup->identity);
    pg_sql_add(sql,
               ", '%s', %d, %" PRId64 ", greatest(%" PRId64 ", (SELECT max(longest_ttl_ms) FROM o))"
               ", clock_timestamp(), clock_timestamp(), false, 'no-record', ",
               job->nonce, job->peer->pid, params->ttl_ms, params->ttl_ms);
    pg_sql_literal(sql, job->peer->identity);
    pg_sql_add(sql, " FROM x WHERE least <= %" PRIu64 " AND ", TOKEN_MAX);
    add_same_server(sql, job, job->peer->identity);
    pg_sql_add(sql, " AND ");
    add_lock_held(sql, job);
    /* Without a standby every attempt would write a new token, and the mark would be lost. */
    pg_sql_add(sql, "%s", params->options->synchronous ? " AND " STANDBYS : "");
    /* `prior` keeps how the last grant ended, so that a retry gets the same answer. A table created
     * by hand may contain NULLs, which prove nothing. */
    pg_sql_add(sql,
               " ON CONFLICT (lock_classid, lock_objid, lock_objsubid) DO UPDATE SET"
               " token = greatest(e.token + 1, excluded.token), holder = excluded.holder,"
               " nonce = excluded.nonce, backend = excluded.backend, ttl_ms = excluded.ttl_ms,"
               " longest_ttl_ms = CASE WHEN " LATER_UNDER_OTHER_KEY
               " THEN greatest(e.longest_ttl_ms, excluded.longest_ttl_ms)"
               " WHEN %s AND e.clean AND e.server = excluded.server AND"
               " e.token >= %" PRIu64 " AND e.nonce <> excluded.nonce THEN excluded.ttl_ms"
               " ELSE greatest(e.longest_ttl_ms, excluded.ttl_ms) END,"
               " granted = excluded.granted, seen = excluded.seen, clean = false,"
               " prior = CASE WHEN (e.token >= %" PRIu64 ") IS NOT TRUE OR " LATER_UNDER_OTHER_KEY
               " THEN 'token-behind'"
               " WHEN NOT %s THEN 'unknown-server'"
               " WHEN e.server IS DISTINCT FROM excluded.server THEN 'other-server'"
               " WHEN e.nonce = excluded.nonce THEN e.prior"
               " WHEN e.clean IS NOT TRUE THEN 'unclean' ELSE 'clean' END,"
               " server = excluded.server"
               " WHERE e.namespace = excluded.namespace AND e.name = excluded.name AND"
               " greatest(e.token + 1, excluded.token) <= %" PRIu64
               " RETURNING token AS minted, xmin AS stamp, prior, longest_ttl_ms,"
               " floor(extract(epoch FROM granted) * 1000)::int8 AS granted_ms%s;",
               unique ? "true" : "false", job->seen_token, job->seen_token,
               unique ? "true" : "false", TOKEN_MAX, returned_standbys(params));
    end_transaction(sql, params, job);
}

static void add_raise(struct pg_sql *sql, const struct pg_params *params,
                      const struct pg_row_job *job) {
    pg_sql_begin(sql, params);
    pg_sql_other_key(sql, params, job);
    add_min_token(sql, params, job);
    pg_sql_add(sql,
               " UPDATE %s AS e SET token = greatest(e.token + 1, x.least) FROM x"
               " WHERE ",
               params->table);
    pg_sql_key_is(sql, &job->name->key);
    pg_sql_add(sql, " AND e.nonce = '%s' AND greatest(e.token + 1, x.least) <= %" PRIu64 " AND ",
               job->nonce, TOKEN_MAX);
    add_same_server(sql, job, job->peer->identity);
    pg_sql_add(sql, " AND ");
    add_lock_held(sql, job);
    pg_sql_add(sql, " RETURNING e.token AS raised, e.xmin AS stamp%s;", returned_standbys(params));
    end_transaction(sql, params, job);
}

static void add_mark(struct pg_sql *sql, const struct pg_params *params,
                     const struct pg_row_job *job) {
    pg_sql_begin(sql, params);
    pg_sql_add(sql, "UPDATE %s SET clean = true WHERE ", params->table);
    pg_sql_key_is(sql, &job->name->key);
    pg_sql_add(sql, " AND nonce = '%s' AND token = %" PRIu64 " AND server = ", job->nonce,
               job->token);
    pg_sql_literal(sql, job->server);
    pg_sql_add(sql, " AND ");
    add_same_server(sql, job, job->server);
    if (job->late) {
        pg_sql_add(sql, " AND ");
        add_lock_held(sql, job);
    }
    pg_sql_add(sql, " RETURNING true AS marked;");
    end_transaction(sql, params, job);
}

static void add_touch(struct pg_sql *sql, const struct pg_params *params,
                      const struct pg_row_job *job) {
    pg_sql_begin(sql, params);
    pg_sql_add(sql, "UPDATE %s SET seen = clock_timestamp() WHERE ", params->table);
    pg_sql_key_is(sql, &job->name->key);
    pg_sql_add(sql, " AND nonce = '%s' AND token = %" PRIu64 " AND ", job->nonce, job->token);
    add_same_server(sql, job, job->peer->identity);
    pg_sql_add(sql, " AND ");
    add_lock_held(sql, job);
    pg_sql_add(sql, " RETURNING true AS beaten, xmin AS stamp%s;", returned_standbys(params));
    end_transaction(sql, params, job);
}

static void add_notify(struct pg_sql *sql, const struct pg_name *name, bool clean) {
    pg_sql_add(sql, "SELECT pg_catalog.pg_notify('" PG_CHANNEL "', '%s%s') AS told", name->key.text,
               clean ? " clean" : "");
}

#define ANNOUNCE_SIDECARS_MAX 7

/* A sidecar has one or two sessions. Several sidecars may have the same name. */
static void add_announce(struct pg_sql *sql, const struct pg_name *name) {
    pg_sql_add(sql,
               "SELECT pg_catalog.pg_notify('" PG_CHANNEL "', '%s leaving') AS told"
               " FROM (SELECT GREATEST(pg_catalog.count(DISTINCT application_name),"
               " pg_catalog.count(*) OPERATOR(pg_catalog./) 2) AS sidecars"
               " FROM pg_catalog.pg_stat_get_activity(NULL)"
               " WHERE pg_catalog.starts_with(application_name, '" PG_APPLICATION "')) AS sessions"
               " WHERE sidecars OPERATOR(pg_catalog.>) 0 AND"
               " sidecars OPERATOR(pg_catalog.<=) %d",
               name->key.text, ANNOUNCE_SIDECARS_MAX);
}

void pg_sql_row(struct pg_sql *sql, const struct pg_params *params, enum pg_row_action action,
                const struct pg_row_job *job) {
    switch (action) {
    case PG_ROW_MINT:
        add_mint(sql, params, job, "");
        break;
    case PG_ROW_RAISE:
        add_raise(sql, params, job);
        break;
    case PG_ROW_MARK:
        add_mark(sql, params, job);
        break;
    case PG_ROW_TOUCH:
        add_touch(sql, params, job);
        break;
    case PG_ROW_READ:
        pg_sql_begin(sql, params);
        end_transaction(sql, params, job);
        break;
    case PG_ROW_ANNOUNCE:
        add_announce(sql, job->name);
        break;
    case PG_ROW_NOTIFY:
        add_notify(sql, job->name, job->clean);
        break;
    }
}

void pg_sql_plan_mint(struct pg_sql *sql, const struct pg_params *params,
                      const struct pg_row_job *job) {
    add_mint(sql, params, job, "EXPLAIN ");
}
