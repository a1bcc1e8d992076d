/* The rules of lock_table.c in SQL. The contract tests compare the two. */
#include "store/postgres/sql_steps.h"

#include "base/parse.h"
#include "store/lock_text.h"
#include "store/postgres/failure.h"
#include "store/postgres/sql_parts.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define LOCK_PARTS 1024
#define LAST_PART (PG_SESSION_PARTS + LOCK_PARTS)
#define IDLE_MS (6 * LOCK_LEASE_MAX_MS)
#define TEXT(number) #number
#define NUMBER(macro) TEXT(macro)
#define SESSION_PARTS_SQL NUMBER(PG_SESSION_PARTS)
#define SESSIONS_MAX_SQL NUMBER(LOCK_SESSIONS_MAX)
#define TICK_US_SQL NUMBER(LOCK_TICK_US)
#define LIST_MAX_SQL NUMBER(LOCK_LIST_MAX)
#define LEASE_MAX_MS_SQL NUMBER(LOCK_LEASE_MAX_MS)
#define ITEM_MAX_SQL "24000" /* characters; more than a lock with all holders and waiters */

/* --- Templates -------------------------------------------------------------------------------- */

/* $T is the table, $N the namespace, and $S the server's identity, or '' if it is hidden. */

/* A dump that is restored on the same server has another oid. */
#define HOME "CASE WHEN $S <> '' THEN $S || '/' || tableoid ELSE '' END"
#define AT_HOME "($S = '' OR server IS NOT DISTINCT FROM $S || '/' || tableoid)"
#define HEADER "namespace = $N AND part = 0"
#define LOCKED "current_setting('gavel.locked', true) = 'on'"
#define CHANNEL "gavel_turn_"

/* The session in the column `value`. A damaged one counts as one that stands still. */
#define SESSION                                                                                    \
    "CASE WHEN value ~ '^[0-9]+ [1-9][0-9]* ' THEN value ELSE '0 " LEASE_MAX_MS_SQL " ' END"
#define IS_LOCK " ~ '^(?:[1-9]|[1-5][0-9]|6[0-4])(?: [0-9a-f]+| [1-6]?[0-9]:[0-9a-f]+:[0-9]+)*$'"

/* Applies w(part, key, text, woken), where a NULL text deletes. The UPDATE has no join, so that its
 * plan does not depend on statistics. */
#define WRITE                                                                                      \
    " p AS (SELECT array_agg(part) AS parts, jsonb_object_agg(part, patch) AS patches FROM"        \
    "  (SELECT part, jsonb_object_agg(key, text) AS patch FROM w GROUP BY part) g),"               \
    " written AS (UPDATE $T SET items = jsonb_strip_nulls(items ||"                                \
    "  ((SELECT patches FROM p) -> part::text))"                                                   \
    "  WHERE namespace = $N AND part = ANY ((SELECT parts FROM p)::int4[]))"
#define WAKE "(SELECT count(pg_notify('" CHANNEL "' || id, key)) FROM w, unnest(woken) id)"

/* A statement that has waited for the header still sees the other rows as they were before. So this
 * one only locks it, and tells the next ones that it has. $1 is the epoch. */
static const char *const lock_header[] = {
    "SELECT set_config('gavel.locked', 'on', true) FROM (SELECT FROM $T WHERE " HEADER
    " AND epoch = $1 AND " AT_HOME " FOR UPDATE) h",
    NULL};

/* $1, $2, $3: parts, IDs and beats of the sessions. */
static const char *const remove_sessions[] = {
    "WITH d AS (SELECT r.part, id FROM unnest($1, $2, $3) r (part, id, beat), LATERAL"
    "  (SELECT items ->> id AS value FROM $T WHERE namespace = $N AND part = r.part OFFSET 0) s"
    "  WHERE " LOCKED " AND value IS NOT NULL"
    "  AND split_part(" SESSION ", ' ', 1) = beat::text),"
    " ids AS (SELECT string_agg(id, '|') AS ids FROM d),"
    " l AS MATERIALIZED (SELECT part, key, string_to_array(regexp_replace(value,"
    "  ' (?:[0-9]+:)?(?:' || (TABLE ids) || ')(?::[0-9]+)?', '', 'g'), ' ') AS words"
    "  FROM $T, jsonb_each_text(items) WHERE EXISTS (TABLE d) AND namespace = $N"
    "  AND part > " SESSION_PARTS_SQL " AND value ~ (TABLE ids) AND value" IS_LOCK "),"
    " w (part, key, text, woken) AS (SELECT part, key,"
    "  CASE WHEN cardinality(words) > 1 THEN array_to_string(words, ' ') END,"
    /* Holders come first, so the waiters with a turn are among the first SLOTS users. */
    "  ARRAY(SELECT u FROM unnest(words[2 : words[1]::int4 + 1]) u WHERE strpos(u, ':') = 0)"
    "  FROM l UNION ALL SELECT part, id, NULL, NULL FROM d)," WRITE " SELECT " WAKE,
    NULL};

static_assert(LOCK_SERVED == 0 && LOCK_HELD_BACK == 1 && LOCK_OTHER_SLOTS == 2 && LOCK_DAMAGED == 4,
              "the results in `work`");
static_assert(LOCK_STEP_DONE == 0 && LOCK_STEP_GONE == 2 && LOCK_STEP_STALE == 3 &&
                  LOCK_STEP_FULL == 4,
              "the verdicts in `work`");

/*
 * $1 all parts that must exist   $5 attempt                   $9 even if closed
 * $2 open                        $6 confirmed                 $10 seen token
 * $3 session, or NULL            $7 its text, if it is new    $11 to $16: part, key, slots, keep,
 * $4 its part                    $8 leave                     take and wait of the changes
 * $17 the IDs of the suspects as a regular expression, or NULL
 *
 * OFFSET 0 keeps the planner from copying an expression to each place where it is used.
 */
#define WORK_ARGUMENTS 17
static const char *const work[] = {
    /* The header, and the session. */
    "WITH h AS MATERIALIZED (SELECT open AS was_open, open OR $2 AS open, token, tick,"
    "  floor(date_part('epoch', clock_timestamp()) * 1000000)::int8 AS now,"
    "  (SELECT items ->> $3 FROM $T WHERE namespace = $N AND part = $4) AS value"
    "  FROM $T WHERE " HEADER " AND " LOCKED " AND cardinality($1) ="
    "  (SELECT count(*) FROM $T WHERE namespace = $N AND part = ANY ($1))),"
    " s AS MATERIALIZED (SELECT h.*, session, next_token, CASE WHEN $3 IS NULL THEN 0"
    "   WHEN session IS NULL THEN 2"
    "   WHEN CASE WHEN value IS NULL THEN (SELECT count(*) FROM $T, jsonb_object_keys(items)"
    "    WHERE namespace = $N AND part BETWEEN 1 AND " SESSION_PARTS_SQL ")"
    "    >= " SESSIONS_MAX_SQL " END THEN 4"
    "   WHEN split_part(session, ' ', 1)::numeric < $6 THEN 2"
    "   WHEN split_part(session, ' ', 1)::numeric >= $5 THEN 3 ELSE 0 END AS verdict,"
    "  CASE WHEN NOT (open OR $9) OR tick = now / " TICK_US_SQL " THEN 1"
    "   WHEN next_token > $M THEN 4 ELSE 0 END AS mint"
    "  FROM h, LATERAL (SELECT CASE WHEN value IS NULL THEN $7 ELSE " SESSION " END"
    "   AS session, greatest(least(greatest(token, $10), $M) + 1,"
    "   now / " TICK_US_SQL ") AS next_token OFFSET 0) x),",
    /* Each lock, without the users that the change drops. */
    " a AS (SELECT c.*, now, mint, old, holders, waiters, taken, own,"
    "  old IS NOT NULL AND (words IS NULL OR wrong) AS damaged,"
    "  CASE WHEN cardinality(holders) + cardinality(waiters) = 0 THEN wanted"
    "   ELSE words[1]::int4 END AS slots"
    "  FROM s, unnest($11, $12, $13, $14, $15, $16) WITH ORDINALITY"
    "   c (part, key, wanted, keep, take, wait, i),"
    "  LATERAL (SELECT (SELECT items ->> key FROM $T WHERE namespace = $N AND part = c.part)"
    "   AS old OFFSET 0) o,"
    "  LATERAL (SELECT CASE WHEN old" IS_LOCK " THEN string_to_array(old, ' ') END AS words"
    "   OFFSET 0) x,"
    "  LATERAL (SELECT coalesce(array_agg(u) FILTER (WHERE slot >= 0), '{}') AS holders,"
    "   coalesce(array_agg(u) FILTER (WHERE slot IS NULL), '{}') AS waiters,"
    "   coalesce(bit_or(1::int8 << slot), 0) AS taken,"
    "   coalesce(bit_or(1::int8 << slot) FILTER (WHERE strpos(u, $3) > 0), 0) AS own,"
    "   coalesce(max(slot) >= words[1]::int4, false) AS wrong"
    "   FROM (SELECT u, CASE WHEN strpos(u, ':') > 0 THEN split_part(u, ':', 1)::int4 END AS slot"
    "    FROM unnest(words[2:]) u) y WHERE strpos(u, $3) = 0 OR"
    "    coalesce((keep >> slot) & 1 = 1, take > 0 AND wanted = words[1]::int4)) z"
    "  WHERE verdict = 0 OFFSET 0),"
    /* What it gets. */
    " b AS (SELECT a.*, CASE WHEN damaged THEN 4 WHEN take > 0 AND slots <> wanted THEN 2"
    "   WHEN turn THEN mint ELSE 0 END AS result,"
    "  CASE WHEN turn AND mint = 0 THEN least(take, greatest(1, slots - cardinality(holders)"
    "   - cardinality(array_remove(waiters, $3)))) ELSE 0 END AS granted"
    "  FROM a, LATERAL (SELECT NOT damaged AND take > 0 AND slots = wanted AND"
    "   coalesce(array_position(waiters, $3) - 1, cardinality(waiters))"
    "   < slots - cardinality(holders) AS turn) x OFFSET 0),"
    " c AS MATERIALIZED (SELECT i, part, key, old, damaged, result, slots, granted,"
    "  CASE WHEN damaged THEN 0 ELSE own | coalesce(bits, 0) END AS held,"
    "  holders || added || CASE WHEN result > 1 OR granted >= wait THEN array_remove(waiters, $3)"
    "   WHEN granted = 0 AND $3 = ANY (waiters) THEN waiters"
    "   ELSE array_remove(waiters, $3) || $3 END AS users, cardinality(holders) + granted AS used"
    "  FROM b, LATERAL (SELECT bit_or(1::int8 << slot) AS bits,"
    "   array_agg(concat(slot, ':', $3, ':', now / 1000)) AS added FROM (SELECT slot FROM"
    "   generate_series(0, slots - 1) slot WHERE (taken >> slot) & 1 = 0 LIMIT granted) y) x),",
    /* The writes, and the reply. */
    " w (part, key, text, woken) AS (SELECT part, key, text,"
    "  array_remove(users[used + 1 : slots], $3) FROM c, LATERAL (SELECT CASE WHEN"
    "   cardinality(users) > 0 THEN concat(slots, ' ', array_to_string(users, ' ')) END AS text) x"
    "  WHERE NOT damaged AND text IS DISTINCT FROM old"
    "  UNION ALL SELECT $4, $3, CASE WHEN NOT $8 THEN concat($5, substr(session,"
    "   strpos(session, ' '))) END, NULL FROM s WHERE verdict = 0 AND $3 IS NOT NULL)," WRITE ","
    " r AS (SELECT verdict, open, minted OR open <> was_open AS changed,"
    "  CASE WHEN minted THEN next_token ELSE token END AS token,"
    "  CASE WHEN minted THEN now / " TICK_US_SQL " ELSE tick END AS tick"
    "  FROM s, (SELECT EXISTS (SELECT FROM c WHERE granted > 0) AS minted OFFSET 0) x),"
    " header AS (UPDATE $T SET (open, token, tick) = (SELECT open, token, tick FROM r)"
    "  WHERE " HEADER " AND (SELECT changed FROM r))"
    " SELECT verdict, open, token, $S AS server, (SELECT string_agg(concat(result, ' ', held, ' ',"
    "  slots, ' ', CASE WHEN $17 IS NULL OR damaged THEN 0 ELSE (SELECT count(*) FROM"
    "   unnest(users[1 : coalesce(array_position(users, $3) - 1, cardinality(users))]) u"
    "   WHERE u !~ $17) END, ' '), '' ORDER BY i) FROM c) AS changes, " WAKE " FROM r",
    NULL};

/* $1: the epoch to close, or 0. What is left of a table with a missing row is emptied. */
static const char *const renew_epoch[] = {
    "INSERT INTO $T AS t (namespace, part) VALUES ($N, 0) ON CONFLICT (namespace, part)"
    " DO UPDATE SET open = t.open;"
    "WITH h AS MATERIALIZED (SELECT (epoch, token, tick, open) IS NOT NULL AND $L + 1 ="
    "  (SELECT count(*) FROM $T WHERE namespace = $N AND part BETWEEN 0 AND $L) AS whole"
    "  FROM $T WHERE " HEADER "),"
    " emptied AS (INSERT INTO $T (namespace, part) SELECT $N, generate_series(1, $L) FROM h"
    "  WHERE NOT whole ON CONFLICT (namespace, part) DO UPDATE SET items = '{}')"
    " UPDATE $T SET epoch = ('x' || translate(gen_random_uuid()::text, '-', ''))::bit(60)::int8,"
    "  open = false, token = coalesce(token, 0), tick = coalesce(tick, 0), server = " HOME
    "  WHERE " HEADER " AND (NOT (TABLE h) OR epoch = $1 OR NOT " AT_HOME ");"
    "SELECT epoch, open, token, $S AS server FROM $T WHERE " HEADER,
    NULL};

#define READ_SESSIONS                                                                              \
    "(SELECT key AS item, part, left(" SESSION ", 400) AS text"                                    \
    " FROM $T, jsonb_each_text(items) WHERE namespace = $N"                                        \
    " AND part BETWEEN 1 AND " SESSION_PARTS_SQL " LIMIT " SESSIONS_MAX_SQL ")"

static const char *const survey[] = {READ_SESSIONS, NULL};

/* $1 and $2: the range of parts. $3: the one key, or NULL. */
static const char *const listing[] = {
    READ_SESSIONS " UNION ALL SELECT epoch::text, 0, left(open::text, 1) FROM $T WHERE " HEADER
                  " UNION ALL (SELECT left(key, 500), part, left(value, " ITEM_MAX_SQL ")"
                  " FROM $T, jsonb_each_text(items) WHERE namespace = $N AND part BETWEEN $1 AND $2"
                  " AND key = coalesce($3, key) ORDER BY key COLLATE \"C\" LIMIT " LIST_MAX_SQL ")",
    NULL};

/* --- Statements ------------------------------------------------------------------------------- */

/* The start time alone is unique, see sql.h. Roles that are refused different parts of the full
 * identity would take the table from each other. */
static void add_server(struct pg_sql *sql, bool visible) {
    pg_sql_add(sql, "%s",
               visible ? "pg_catalog.to_char(pg_catalog.timezone('UTC',"
                         " pg_catalog.pg_postmaster_start_time()), 'YYYYMMDDHH24MISSUS')"
                       : "''::pg_catalog.text");
}

/* Returns the end of the placeholder, which begins after its $. */
static const char *add_placeholder(struct pg_sql *sql, const struct pg_step_message *message,
                                   const char *name, const struct pg_sql *arguments) {
    char *end = NULL;
    unsigned long number = strtoul(name, &end, 10);
    if (number > 0 && arguments != NULL) {
        pg_sql_add(sql, "(%s)", arguments[number - 1].text);
        return end;
    }
    if (*name == 'T') {
        pg_sql_add(sql, "%s", message->params->lock_table);
    } else if (*name == 'N') {
        pg_sql_literal(sql, message->params->setup->namespace_);
    } else if (*name == 'S') {
        add_server(sql, message->peer->server[0] != '\0');
    } else if (*name == 'L') {
        pg_sql_add(sql, "%d", LAST_PART);
    } else if (*name == 'M') {
        pg_sql_add(sql, "%" PRIu64, (uint64_t)TOKEN_MAX);
    } else {
        pg_sql_add(sql, "$");
        return name;
    }
    return name + 1;
}

/* Without `arguments`, numbered placeholders stay. */
static void add_template(struct pg_sql *sql, const struct pg_step_message *message,
                         const char *const *pieces, const struct pg_sql *arguments) {
    for (; *pieces != NULL; pieces++) {
        for (const char *at = *pieces; *at != '\0';) {
            size_t length = strcspn(at, "$");
            pg_sql_add(sql, "%.*s", (int)length, at);
            at += length;
            at = *at == '$' ? add_placeholder(sql, message, at + 1, arguments) : at;
        }
    }
    pg_sql_add(sql, ";");
}

/* Frees the arguments. `name`: of the prepared statement, if there can be one. */
static void add_statement(struct pg_sql *sql, const struct pg_step_message *message,
                          const char *const *pieces, const char *name, struct pg_sql *arguments,
                          size_t count) {
    if (name != NULL && message->peer->prepared[0] != '\0') {
        pg_sql_add(sql, "EXECUTE %s_%s(", message->peer->prepared, name);
        for (size_t i = 0; i < count; i++) {
            pg_sql_add(sql, "%s%s", arguments[i].text, i + 1 < count ? "," : ");");
        }
    } else {
        add_template(sql, message, pieces, arguments);
    }
    for (size_t i = 0; i < count; i++) {
        free(arguments[i].text);
    }
}

/* Every plan is to use the primary key, however small the table looks. */
static void begin(struct pg_sql *sql, const struct pg_step_message *message) {
    pg_sql_begin(sql, message->params);
    pg_sql_add(sql,
               "SELECT set_config('lock_timeout', '0', true),"
               " set_config('statement_timeout', '%" PRId64 "', true),"
               " set_config('plan_cache_mode', 'force_generic_plan', true),"
               " set_config('enable_seqscan', 'off', true),"
               " set_config('enable_bitmapscan', 'off', true), set_config('jit', 'off', true);",
               pg_max(1, message->timeout_ms));
}

static void commit(struct pg_sql *sql, const struct pg_step_message *message) {
    pg_sql_add(sql, "%sCOMMIT;",
               message->params->options->synchronous ? "SELECT " RETURNED_STANDBYS ";" : "");
}

/* --- Arguments -------------------------------------------------------------------------------- */

static unsigned session_part(uint64_t id) {
    return 1 + (unsigned)(id % PG_SESSION_PARTS);
}

/* FNV-1a. It is part of the stored format. */
static unsigned lock_part(const char *name) {
    uint32_t hash = UINT32_C(2166136261);
    for (; *name != '\0'; name++) {
        hash = (hash ^ (unsigned char)*name) * UINT32_C(16777619);
    }
    return PG_SESSION_PARTS + 1 + (hash ^ hash >> 16) % LOCK_PARTS;
}

static const char *format_key(const char *name, char key[2 * LOCK_NAME_MAX + 1]) {
    assert(strlen(name) <= LOCK_NAME_MAX);
    format_hex((const unsigned char *)name, strlen(name), key);
    return key;
}

static void add_int8(struct pg_sql *sql, uint64_t bits) {
    pg_sql_add(sql, "'%" PRId64 "'::int8", (int64_t)bits);
}

/* What goes before the next element of an array. */
static const char *separator(const struct pg_sql *array) {
    return array->length == 0 ? "'{" : ",";
}

static void end_array(struct pg_sql *array, const char *type) {
    pg_sql_add(array, "%s}'::%s[]", array->length == 0 ? "'{" : "", type);
}

static void add_parts(struct pg_sql *array, const struct lock_step *step) {
    bool needed[LAST_PART + 1] = {false};
    needed[session_part(step->session)] = true;
    for (size_t i = 0; i < step->change_count; i++) {
        needed[lock_part(step->changes[i].name)] = true;
    }
    for (unsigned part = 1; part <= LAST_PART; part++) {
        if (needed[part] || (step->survey && part <= PG_SESSION_PARTS)) {
            pg_sql_add(array, "%s%u", separator(array), part);
        }
    }
    end_array(array, "int4");
}

static void add_changes(struct pg_sql arrays[6], const struct lock_step *step) {
    static const char *const types[] = {"int4", "text", "int4", "int8", "int4", "int4"};
    for (size_t i = 0; i < step->change_count; i++) {
        const struct lock_change *change = &step->changes[i];
        const char *before = separator(&arrays[0]);
        char key[2 * LOCK_NAME_MAX + 1];
        pg_sql_add(&arrays[0], "%s%u", before, lock_part(change->name));
        pg_sql_add(&arrays[1], "%s%s", before, format_key(change->name, key));
        pg_sql_add(&arrays[2], "%s%u", before, change->slots);
        pg_sql_add(&arrays[3], "%s%" PRId64, before, (int64_t)change->keep);
        pg_sql_add(&arrays[4], "%s%u", before, change->take);
        pg_sql_add(&arrays[5], "%s%u", before, change->wait);
    }
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        end_array(&arrays[i], types[i]);
    }
}

/* NULL for NULL. */
static void add_text(struct pg_sql *sql, const char *text) {
    if (text != NULL) {
        pg_sql_literal(sql, text);
    }
    pg_sql_add(sql, "%s::text", text != NULL ? "" : "NULL");
}

static void add_suspects(struct pg_sql *sql, const struct lock_step *step) {
    struct pg_sql ids = {0};
    for (size_t i = 0; i < step->suspect_count; i++) {
        pg_sql_add(&ids, "%s%016" PRIx64, i > 0 ? "|" : "", step->suspects[i]);
    }
    add_text(sql, ids.text);
    free(ids.text);
}

static void add_work(struct pg_sql *sql, const struct pg_step_message *message) {
    const struct lock_step *step = message->step;
    struct pg_sql arguments[WORK_ARGUMENTS] = {{0}};
    struct lock_session fresh = {.lease_ms = step->lease_ms};
    char id[LOCK_ID_DIGITS + 1];
    char *text = NULL;
    if (step->confirmed == 0 && step->change_count > 0) {
        pg_copy_line(fresh.identity, sizeof fresh.identity, message->params->setup->identity);
        text = lock_session_format(&fresh);
    }
    add_parts(&arguments[0], step);
    pg_sql_add(&arguments[1], "%s", step->open ? "true" : "false");
    add_text(&arguments[2], step->session != 0 ? lock_id_format(step->session, id) : NULL);
    pg_sql_add(&arguments[3], "%u", session_part(step->session));
    add_int8(&arguments[4], step->attempt);
    add_int8(&arguments[5], step->confirmed);
    add_text(&arguments[6], text);
    pg_sql_add(&arguments[7], "%s", step->leave ? "true" : "false");
    pg_sql_add(&arguments[8], "%s", step->even_if_closed ? "true" : "false");
    add_int8(&arguments[9], step->seen_token);
    add_changes(&arguments[10], step);
    add_suspects(&arguments[16], step);
    add_statement(sql, message, work, "work", arguments, WORK_ARGUMENTS);
    free(text);
}

static void add_removals(struct pg_sql *sql, const struct pg_step_message *message) {
    struct pg_sql arrays[3] = {{0}};
    for (size_t i = 0; i < message->step->removal_count; i++) {
        const struct lock_removal *removal = &message->step->removals[i];
        const char *before = separator(&arrays[0]);
        pg_sql_add(&arrays[0], "%s%u", before, session_part(removal->session));
        pg_sql_add(&arrays[1], "%s%016" PRIx64, before, removal->session);
        pg_sql_add(&arrays[2], "%s%" PRId64, before, (int64_t)removal->beat);
    }
    end_array(&arrays[0], "int4");
    end_array(&arrays[1], "text");
    end_array(&arrays[2], "int8");
    add_statement(sql, message, remove_sessions, NULL, arrays, 3);
}

/* --- Messages --------------------------------------------------------------------------------- */

void pg_sql_step_facts(struct pg_sql *sql, bool with_server) {
    pg_sql_add(sql,
               "SELECT pg_catalog.pg_backend_pid() AS pid, pg_catalog.pg_is_in_recovery() AS"
               " recovery, pg_catalog.current_setting('transaction_read_only') AS read_only, ");
    add_server(sql, with_server);
    pg_sql_add(sql, " AS server");
}

void pg_sql_step_check(struct pg_sql *sql, const struct pg_step_message *message) {
    pg_sql_begin(sql, message->params);
    pg_sql_table(sql, message->params, &pg_lock_table);
    pg_sql_exposed(sql, message->params);
    pg_sql_add(sql, "SELECT current_user AS role;COMMIT");
}

void pg_sql_step_prepare(struct pg_sql *sql, const struct pg_step_message *message,
                         const char *prefix) {
    begin(sql, message);
    /* The server ends the session of a sidecar that has vanished. */
    pg_sql_add(sql, "SET idle_session_timeout = %d;PREPARE %s_lock (int8) AS ", IDLE_MS, prefix);
    add_template(sql, message, lock_header, NULL);
    pg_sql_add(sql,
               "PREPARE %s_work (int4[], bool, text, int4, int8, int8, text, bool, bool, int8,"
               " int4[], text[], int4[], int8[], int4[], int4[], text) AS ",
               prefix);
    add_template(sql, message, work, NULL);
    pg_sql_add(sql, "COMMIT");
}

void pg_sql_step(struct pg_sql *sql, const struct pg_step_message *message, bool listen) {
    const struct lock_step *step = message->step;
    struct pg_sql epoch = {0};
    begin(sql, message);
    if (listen) {
        pg_sql_add(sql, "UNLISTEN *;LISTEN " CHANNEL "%016" PRIx64 ";", step->session);
    }
    add_int8(&epoch, step->epoch);
    add_statement(sql, message, lock_header, "lock", &epoch, 1);
    if (step->removal_count > 0) {
        add_removals(sql, message);
    }
    add_work(sql, message);
    commit(sql, message);
    /* A long reply may block the server until we read it, so the header must be free by then. */
    if (step->survey) {
        begin(sql, message);
        add_template(sql, message, survey, NULL);
        pg_sql_add(sql, "COMMIT");
    }
}

void pg_sql_step_epoch(struct pg_sql *sql, const struct pg_step_message *message) {
    struct pg_sql closed = {0};
    add_int8(&closed, message->step->close ? message->step->epoch : 0);
    begin(sql, message);
    add_statement(sql, message, renew_epoch, NULL, &closed, 1);
    commit(sql, message);
}

void pg_sql_step_listing(struct pg_sql *sql, const struct pg_step_message *message) {
    const char *only = message->step->only;
    struct pg_sql arguments[3] = {{0}};
    char key[2 * LOCK_NAME_MAX + 1];
    pg_sql_add(&arguments[0], "%u", only != NULL ? lock_part(only) : PG_SESSION_PARTS + 1);
    pg_sql_add(&arguments[1], "%u", only != NULL ? lock_part(only) : LAST_PART);
    add_text(&arguments[2], only != NULL ? format_key(only, key) : NULL);
    begin(sql, message);
    add_statement(sql, message, listing, NULL, arguments, 3);
    pg_sql_add(sql, "COMMIT");
}
