#include "store/postgres/connection/table.h"

#include "base/clock.h"
#include "base/text.h"

#include <stdio.h>
#include <string.h>

constexpr int EXPOSED_EVERY_MS = 3600000;
constexpr int RESTORE_TTLS = 3;
/* What one login creates belongs to it alone, unless it acts as its group. */
#define GRANT_CURE "run deploy/sql/grants.sql%s; with a login per pod, use ?options=-crole%%3DGROUP"

/* The files in deploy/sql are written for the schema public. */
static const char *schema_hint(const char *schema) {
    return strcmp(schema, "public") == 0 ? "" : " (edit the schema name)";
}

static void explain_missing(const struct pg_table *table, const struct pg_params *params,
                            const char *role, const PGresult *found, char text[PG_TEXT_MAX]) {
    const char *schema = pg_schema(params);
    char own[64];
    pg_copy_line(own, sizeof own, pg_value(found, 0, "own_schema"));
    /* Another schema would split an election that is already running. */
    bool may_move = table->id == PG_ELECTION_TABLE || !params->history->elects;
    if (own[0] != '\0' && may_move) {
        text_format(text, PG_TEXT_MAX,
                    "table %s.%s is missing: run deploy/sql/%s.sql "
                    "and grants.sql%s, or give all replicas --pg-schema %s",
                    schema, table->name, table->name, schema_hint(schema), own);
        return;
    }
    text_format(text, PG_TEXT_MAX,
                "table %s.%s is missing, and role %s may not create it: grant CREATE "
                "on the schema, or run deploy/sql/%s.sql and grants.sql%s",
                schema, table->name, role, table->name, schema_hint(schema));
}

enum pg_table_state pg_table_check(const struct pg_table *table, const struct pg_params *params,
                                   const char *role, const struct pg_reply *reply,
                                   char text[PG_TEXT_MAX]) {
    const char *schema = pg_schema(params);
    const PGresult *found = pg_find_result(reply, "kind");
    bool creates = pg_is_true(pg_value(found, 0, "creates"));
    if (PQntuples(found) == 0 || pg_table_creation(reply).schema) {
        text_format(text, PG_TEXT_MAX,
                    "schema %s does not exist: create it, grant CREATE on the database to "
                    "role %s, or change --pg-schema",
                    schema, role);
        bool reserved = strncmp(schema, "pg_", strlen("pg_")) == 0; /* nobody can create it */
        return creates && !reserved ? PG_TABLE_MISSING : PG_TABLE_UNUSABLE;
    }
    const char *kind = pg_value(found, 0, "kind");
    if (!pg_is_true(pg_value(found, 0, "usage"))) {
        text_format(text, PG_TEXT_MAX, "role %s has no USAGE on schema %s: " GRANT_CURE, role,
                    schema, schema_hint(schema));
    } else if (kind[0] == '\0') {
        explain_missing(table, params, role, found, text);
        return creates ? PG_TABLE_MISSING : PG_TABLE_DENIED;
    } else if (kind[0] != 'r' || pg_value(found, 0, "persistence")[0] != 'p') {
        text_format(text, PG_TEXT_MAX,
                    "%s.%s must be a permanent table: ALTER TABLE ... SET LOGGED, or "
                    "recreate it with deploy/sql/%s.sql%s",
                    schema, table->name, table->name, schema_hint(schema));
    } else if (strcmp(pg_value(found, 0, "columns"), table->columns) != 0) {
        text_format(text, PG_TEXT_MAX,
                    "the columns of %s.%s differ from deploy/sql/%s.sql: recreate the table",
                    schema, table->name, table->name);
    } else if (!pg_is_true(pg_value(found, 0, "granted"))) {
        text_format(text, PG_TEXT_MAX, "role %s needs %s on %s.%s: " GRANT_CURE, role,
                    table->privileges, schema, table->name, schema_hint(schema));
    } else {
        return PG_TABLE_GOOD;
    }
    return PG_TABLE_UNUSABLE;
}

bool pg_table_try(const struct pg_table *table, const struct pg_params *params, const char *role,
                  const struct pg_reply *reply, char text[PG_TEXT_MAX]) {
    enum pg_table_state state = pg_table_check(table, params, role, reply, text);
    if (state == PG_TABLE_MISSING) {
        snprintf(text, PG_TEXT_MAX, "it would create the %s %s.%s",
                 pg_table_creation(reply).schema ? "schema and table" : "table", pg_schema(params),
                 table->name);
    } else if (state == PG_TABLE_GOOD) {
        text[0] = '\0';
    }
    return state == PG_TABLE_GOOD || state == PG_TABLE_MISSING;
}

static bool is_present(const struct pg_reply *reply, enum pg_table_id id) {
    static const struct pg_table *const tables[PG_TABLE_COUNT] = {
        [PG_ELECTION_TABLE] = &pg_election_table,
        [PG_JOB_TABLE] = &pg_job_table,
        [PG_LOCK_TABLE] = &pg_lock_table,
    };
    return strstr(pg_value(pg_find_result(reply, "kind"), 0, "present"), tables[id]->name) !=
           nullptr;
}

bool pg_table_must_wait(const struct pg_table *table, const struct pg_params *params,
                        const struct pg_reply *reply, enum pg_table_state state,
                        char text[PG_TEXT_MAX]) {
    struct pg_table_history *history = params->history;
    if (state == PG_TABLE_GOOD && table->id == PG_ELECTION_TABLE) {
        history->elects = true;
    }
    /* Each check looks at all tables, so that those that vanish together share one wait. */
    bool vanished = false;
    for (enum pg_table_id id = 0; id < PG_TABLE_COUNT; id++) {
        if (is_present(reply, id)) {
            history->existed[id] = true;
        } else if (history->existed[id] && state == PG_TABLE_MISSING) {
            history->existed[id] = false;
            vanished = true;
        }
    }
    if (state != PG_TABLE_MISSING) {
        return false;
    }
    int64_t now_ns = clock_now().boot_ns;
    int64_t wait_ns = RESTORE_TTLS * params->setup->ttl_ns;
    if (vanished && now_ns >= history->create_after_ns) {
        history->create_after_ns = now_ns + wait_ns;
    }
    if (now_ns >= history->create_after_ns) {
        return false;
    }
    text_format(text, PG_TEXT_MAX,
                "table %s.%s is missing: gavel creates it within %g s, unless a restore "
                "brings it back",
                pg_schema(params), table->name, (double)wait_ns / NS_PER_S);
    return true;
}

struct pg_creation pg_table_creation(const struct pg_reply *reply) {
    const PGresult *found = pg_find_result(reply, "kind");
    unsigned roles = 0;
    for (size_t i = 0; found != nullptr && i < PG_WEB_ROLES; i++) {
        roles |= pg_is_true(pg_value(found, 0, pg_web_roles[i])) ? 1U << i : 0;
    }
    return (struct pg_creation){
        .schema = pg_is_true(pg_value(found, 0, "no_schema")),
        .web_roles = roles,
        .sees_publications = pg_is_true(pg_value(found, 0, "sees_publications")),
        .sees_published_schemas = pg_is_true(pg_value(found, 0, "sees_published_schemas"))};
}

bool pg_table_report_exposed(const struct pg_reply *reply, struct log_limit *limit) {
    const PGresult *found = pg_find_result(reply, "exposed");
    char tables[2 * PG_TEXT_MAX];
    char roles[32];
    char fix[3 * PG_TEXT_MAX];
    uint64_t suppressed;
    if (found == nullptr || pg_value(found, 0, "exposed")[0] == '\0') {
        return false;
    }
    if (log_allow(limit, EXPOSED_EVERY_MS, &suppressed)) {
        pg_copy_line(tables, sizeof tables, pg_value(found, 0, "exposed"));
        pg_copy_line(roles, sizeof roles, pg_value(found, 0, "roles"));
        snprintf(fix, sizeof fix, "REVOKE ALL ON %s FROM %s", tables, roles);
        log_event(LOG_WARN, "table-exposed", LOG_TEXT("tables", tables), LOG_TEXT("roles", roles),
                  LOG_TEXT("effect", "visitors of a web API such as Supabase's can change them"),
                  LOG_TEXT("fix", fix));
    }
    return true;
}

void pg_table_report_published(const struct pg_reply *reply) {
    const PGresult *found = pg_find_result(reply, "published");
    char table[PG_TEXT_MAX];
    char publications[PG_TEXT_MAX];
    if (reply->failed || PQntuples(found) != 1) {
        return;
    }
    pg_copy_line(table, sizeof table, pg_value(found, 0, "published"));
    pg_copy_line(publications, sizeof publications, pg_value(found, 0, "publications"));
    log_event(
        LOG_WARN, "table-published", LOG_TEXT("table", table),
        LOG_TEXT("publications", publications),
        LOG_TEXT("effect", "a subscriber that lacks this new table stops replicating"),
        LOG_TEXT("fix", "create the tables of deploy/sql on each subscriber, in the same schema"));
}

bool pg_table_was_created(const struct pg_reply *reply) {
    return !reply->failed || strcmp(reply->sqlstate, "23505") == 0 ||
           strcmp(reply->sqlstate, "42P06") == 0 || strcmp(reply->sqlstate, "42P07") == 0 ||
           strcmp(reply->sqlstate, "42710") == 0;
}
