/* The rules of lock_table.c in SQL. The contract tests compare the two. */
#include "store/postgres/locks_records/sql_named_locks.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/parse.h"
#include "base/random.h"
#include "store/lock_text.h"
#include "store/postgres/connection/failure.h"
#include "store/postgres/sql/sql_parts.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LOCK_PARTS 1024
#define LAST_PART (PG_SESSION_PARTS + LOCK_PARTS)
#define IDLE_MS (6 * LOCK_LEASE_MAX_MS)
#define TEXT(number) #number
#define NUMBER(macro) TEXT(macro)
#define SESSION_PARTS_SQL NUMBER(PG_SESSION_PARTS)
#define SESSIONS_MAX_SQL NUMBER(LOCK_SESSIONS_MAX)
#define WAITERS_MAX_SQL NUMBER(LOCK_WAITERS_MAX)
#define TICK_US_SQL NUMBER(LOCK_TICK_US)
#define LIST_MAX_SQL NUMBER(LOCK_LIST_MAX)
#define LEASE_MAX_MS_SQL NUMBER(LOCK_LEASE_MAX_MS)
#define ITEM_MAX_SQL "24000" /* characters; more than a lock with all holders and waiters */

/* --- Templates -------------------------------------------------------------------------------- */

/*
 * In a template, $name stands for a parameter of its statement, or for one of these:
 *
 *     $table       gavel_lock, with its schema
 *     $namespace   the sidecar's
 *     $server      the server's identity, or '' if it is hidden
 *     $last_part   the number of a namespace's last row
 *     $token_max   TOKEN_MAX
 *
 * OFFSET 0 keeps the planner from copying an expression to each place where it is used.
 */
#define PARAMETERS_MAX 24

struct statement {
    const char *name; /* under which it is prepared; NULL: it never is */
    struct parameter {
        const char *name, *type;
    } parameters[PARAMETERS_MAX + 1];
    const char *const *pieces; /* of the template, up to a NULL; C limits the length of a string */
};

/* A dump that is restored on the same server has another oid. */
#define HOME "CASE WHEN $server <> '' THEN $server || '/' || tableoid ELSE '' END"
#define AT_HOME "($server = '' OR server IS NOT DISTINCT FROM $server || '/' || tableoid)"
#define ROWS "$table WHERE namespace = $namespace"
#define HEADER "namespace = $namespace AND part = 0"
#define LOCKED "current_setting('gavel.locked', true) = 'on'"
#define HAS_PARTS "cardinality($parts) = (SELECT count(*) FROM " ROWS " AND part = ANY ($parts))"
#define CHANNEL "gavel_turn_"

/* The session in the column `value`. A damaged one counts as one that stands still. */
#define SESSION                                                                                    \
    "CASE WHEN value ~ '^[0-9]+ [1-9][0-9]* ' THEN value ELSE '0 " LEASE_MAX_MS_SQL " ' END"
#define IS_LOCK " ~ '^(?:[1-9]|[1-5][0-9]|6[0-4])(?: [0-9a-f]+| [1-6]?[0-9]:[0-9a-f]+:[0-9]+)*$'"

/* Applies writes(part, key, text, woken), where a NULL text deletes the item. The UPDATE has no
 * join, so that its plan does not depend on statistics. */
#define APPLY_WRITES                                                                               \
    " patches AS (SELECT array_agg(part) AS parts, jsonb_object_agg(part, patch) AS by_part FROM"  \
    "  (SELECT part, jsonb_object_agg(key, text) AS patch FROM writes GROUP BY part) per_part),"   \
    " written AS (UPDATE $table SET items = jsonb_strip_nulls(items ||"                            \
    "  ((SELECT by_part FROM patches) -> part::text))"                                             \
    "  WHERE namespace = $namespace AND part = ANY ((SELECT parts FROM patches)::int4[]))"
/* Notifies the sessions in `woken` that it is their turn. */
#define WAKE "(SELECT count(pg_notify('" CHANNEL "' || id, key)) FROM writes, unnest(woken) id)"

/* A statement that has waited for the header still sees the other rows as they were before. So this
 * one only locks it, and tells the next ones that it has. */
static const struct statement lock_header = {
    "lock",
    {{"epoch", "int8"}},
    (const char *const[]){
        "SELECT set_config('gavel.locked', 'on', true) FROM (SELECT FROM $table WHERE " HEADER
        " AND epoch = $epoch AND " AT_HOME " FOR UPDATE) header",
        NULL}};

static const char *const removal_pieces[] = {
    /* The sessions that still have the beat that the sidecar has watched. */
    "WITH dead AS (SELECT removal.part, id"
    "  FROM unnest($parts, $ids, $beats) removal (part, id, beat), LATERAL"
    "  (SELECT items ->> id AS value FROM " ROWS " AND part = removal.part OFFSET 0) item"
    "  WHERE " LOCKED " AND value IS NOT NULL"
    "  AND split_part(" SESSION ", ' ', 1) = beat::text),"
    " pattern AS (SELECT string_agg(id, '|') FROM dead),",

    /* The locks that they hold or wait for, split into words and without them. */
    " freed AS MATERIALIZED (SELECT part, key, string_to_array(regexp_replace(value,"
    "  ' (?:[0-9]+:)?(?:' || (TABLE pattern) || ')(?::[0-9]+)?', '', 'g'), ' ') AS words"
    "  FROM $table, jsonb_each_text(items) WHERE EXISTS (TABLE dead) AND namespace = $namespace"
    "  AND part > " SESSION_PARTS_SQL " AND value ~ (TABLE pattern) AND value" IS_LOCK "),",

    /* Holders come first, so the waiters with a turn are among the first SLOTS users. */
    " writes (part, key, text, woken) AS (SELECT part, key,"
    "  CASE WHEN cardinality(words) > 1 THEN array_to_string(words, ' ') END,"
    "  ARRAY(SELECT word FROM unnest(words[2 : words[1]::int4 + 1]) word"
    "   WHERE strpos(word, ':') = 0)"
    "  FROM freed UNION ALL SELECT part, id, NULL, NULL FROM dead)," APPLY_WRITES " SELECT " WAKE,
    NULL};

static const struct statement remove_sessions = {
    NULL, {{"parts", "int4[]"}, {"ids", "text[]"}, {"beats", "int8[]"}}, removal_pieces};

#define SERVED "0"
#define HELD_BACK "1"
#define OTHER_SLOTS "2"
#define DAMAGED "4"
#define CROWDED "5"
static_assert(LOCK_SERVED == 0 && LOCK_HELD_BACK == 1 && LOCK_OTHER_SLOTS == 2 &&
                  LOCK_DAMAGED == 4 && LOCK_CROWDED == 5,
              "the results in SQL");
#define DONE "0"
#define GONE "2"
#define STALE "3"
#define FULL "4"
#define LOOKED "5"
static_assert(LOCK_STEP_DONE == 0 && LOCK_STEP_GONE == 2 && LOCK_STEP_STALE == 3 &&
                  LOCK_STEP_FULL == 4 && LOCK_STEP_LOOKED == 5,
              "the verdicts in SQL");

static const char *const work_pieces[] = {
    /* The header, the server's clock, and our stored session as `value`. If lock_header has found
     * another epoch, or a row is missing, there is no row here and the statement does nothing. */
    "WITH header AS MATERIALIZED (SELECT open AS was_open, open OR $open AS open, token, tick,"
    "  floor(date_part('epoch', clock_timestamp()) * 1000000)::int8 AS now_us,"
    "  (SELECT items ->> $session FROM " ROWS " AND part = $session_part) AS value"
    "  FROM $table WHERE " HEADER " AND " LOCKED " AND " HAS_PARTS "),",

    /* Whether the session may make this step, as in step_session(). `mint` is the result for a
     * change whose turn it is, and `next_token` the token that it would get, as in mint(). */
    " checked AS MATERIALIZED (SELECT header.*, session, next_token,"
    "  CASE WHEN $session IS NULL THEN " DONE " WHEN session IS NULL THEN " GONE
    "   WHEN CASE WHEN value IS NULL THEN (SELECT count(*) FROM $table, jsonb_object_keys(items)"
    "    WHERE namespace = $namespace AND part BETWEEN 1 AND " SESSION_PARTS_SQL ")"
    "    >= " SESSIONS_MAX_SQL " END THEN " FULL
    "   WHEN split_part(session, ' ', 1)::numeric < $confirmed THEN " GONE
    "   WHEN split_part(session, ' ', 1)::numeric >= $attempt THEN " STALE "   ELSE " DONE
    " END AS verdict,"
    "  CASE WHEN NOT (open OR $even_if_closed) OR tick = now_us / " TICK_US_SQL " THEN " HELD_BACK
    "   WHEN next_token > $token_max THEN " DAMAGED " ELSE " SERVED " END AS mint"
    "  FROM header, LATERAL (SELECT"
    "   CASE WHEN value IS NULL THEN $new_session ELSE " SESSION " END AS session,"
    "   greatest(least(greatest(token, $seen_token), $token_max) + 1, now_us / " TICK_US_SQL ")"
    "   AS next_token OFFSET 0) derived),",

    /* One row for each change, with its lock parsed. `holders` and `waiters` are words of the
     * lock's text, without the slots that we release, and without our place in the queue if we no
     * longer want it. `taken` and `own` are sets of slots. An unused lock gets our number of
     * slots. */
    " released AS (SELECT change.*, now_us, mint, old_text, holders, waiters, taken, own,"
    "  old_text IS NOT NULL AND (words IS NULL OR has_bad_slot) AS damaged,"
    "  CASE WHEN cardinality(holders) + cardinality(waiters) = 0 THEN asked_slots"
    "   ELSE words[1]::int4 END AS slots"
    "  FROM checked, unnest($lock_parts, $keys, $slots, $keeps, $takes, $waits, $returns)"
    "   WITH ORDINALITY change (part, key, asked_slots, keep, take, wait, is_back, number),"
    "  LATERAL (SELECT (SELECT items ->> key FROM " ROWS " AND part = change.part) AS old_text"
    "   OFFSET 0) item,"
    "  LATERAL (SELECT CASE WHEN old_text" IS_LOCK " THEN string_to_array(old_text, ' ') END"
    "   AS words OFFSET 0) split,"
    "  LATERAL (SELECT coalesce(array_agg(word) FILTER (WHERE slot >= 0), '{}') AS holders,"
    "   coalesce(array_agg(word) FILTER (WHERE slot IS NULL), '{}') AS waiters,"
    "   coalesce(bit_or(1::int8 << slot), 0) AS taken,"
    "   coalesce(bit_or(1::int8 << slot) FILTER (WHERE strpos(word, $session) > 0), 0) AS own,"
    "   coalesce(max(slot) >= words[1]::int4, false) AS has_bad_slot"
    "   FROM (SELECT word, CASE WHEN strpos(word, ':') > 0 THEN split_part(word, ':', 1)::int4 END"
    "    AS slot FROM unnest(words[2:]) word) users WHERE strpos(word, $session) = 0 OR"
    "    coalesce((keep >> slot) & 1 = 1, take > 0 AND asked_slots = words[1]::int4)) kept"
    "  WHERE verdict = " DONE " OFFSET 0),",

    /* The result of each change, and how many slots it gets, as in serve(). It is our turn if fewer
     * sessions wait ahead of us than slots are free. We then leave a free slot for each other
     * waiter, but take at least one. */
    " served AS (SELECT released.*, CASE WHEN damaged THEN " DAMAGED
    "   WHEN take > 0 AND slots <> asked_slots THEN " OTHER_SLOTS
    "   WHEN our_turn THEN mint ELSE " SERVED " END AS result,"
    "  CASE WHEN our_turn AND mint = " SERVED " THEN least(take, greatest(1,"
    "   slots - cardinality(holders) - cardinality(array_remove(waiters, $session))))"
    "   ELSE 0 END AS granted"
    "  FROM released, LATERAL (SELECT NOT damaged AND take > 0 AND slots = asked_slots AND"
    "   coalesce(array_position(waiters, $session) - 1, cardinality(waiters))"
    "   < slots - cardinality(holders) AS our_turn) queue OFFSET 0),",

    /* Whether we would join a queue that is full, as in is_crowded(). Only waiters with a fresh
     * beat count. A session's row follows from the last byte of its ID, as in session_part(). */
    " queued AS (SELECT served.*, CASE WHEN result = " SERVED " AND granted < wait"
    "   AND (granted > 0 OR $session <> ALL (waiters))"
    "   AND cardinality(waiters) >= " WAITERS_MAX_SQL " THEN " WAITERS_MAX_SQL " + is_back <="
    "   (SELECT count(*) FROM unnest(array_remove(waiters, $session)) id,"
    "    LATERAL (SELECT items ->> id AS value FROM " ROWS " AND part ="
    "     1 + ('x' || right(id, 2))::bit(8)::int4 % " SESSION_PARTS_SQL " OFFSET 0) item,"
    "    string_to_array(" SESSION ", ' ') words"
    "    WHERE abs($beat_now - words[1]::numeric) < words[2]::numeric * 1000)"
    "  ELSE false END AS crowded FROM served OFFSET 0),",

    /* Each lock after its change. We get the lowest free slots. We leave the queue if we are
     * refused or have enough, keep our place if we got nothing, and otherwise go to its end. */
    " changed AS MATERIALIZED (SELECT number, part, key, old_text, damaged, slots, granted,"
    "  CASE WHEN crowded THEN " CROWDED " ELSE result END AS result,"
    "  CASE WHEN damaged THEN 0 ELSE own | coalesce(new_slots, 0) END AS held,"
    "  holders || new_holders ||"
    "   CASE WHEN result > " HELD_BACK " OR crowded OR granted >= wait"
    "    THEN array_remove(waiters, $session)"
    "   WHEN granted = 0 AND $session = ANY (waiters) THEN waiters"
    "   ELSE array_remove(waiters, $session) || $session END AS users,"
    "  cardinality(holders) + granted AS holder_count"
    "  FROM queued, LATERAL (SELECT bit_or(1::int8 << slot) AS new_slots,"
    "   array_agg(concat(slot, ':', $session, ':', now_us / 1000)) AS new_holders"
    "   FROM (SELECT slot FROM generate_series(0, slots - 1) slot WHERE (taken >> slot) & 1 = 0"
    "    LIMIT granted) free) grants),",

    /* Each lock whose text has changed, with the other waiters for which it has a free slot. */
    " lock_writes AS (SELECT part, key, text,"
    "  array_remove(users[holder_count + 1 : slots], $session)"
    "  FROM changed, LATERAL (SELECT CASE WHEN cardinality(users) > 0"
    "   THEN concat(slots, ' ', array_to_string(users, ' ')) END AS text) formatted"
    "  WHERE NOT damaged AND text IS DISTINCT FROM old_text),",

    /* A sidecar that only has to wait outside gets no session. Any other session gets its beat. */
    " decided AS (SELECT CASE WHEN $may_look AND value IS NULL AND NOT EXISTS (TABLE lock_writes)"
    "   AND EXISTS (SELECT FROM changed WHERE result = " CROWDED ") THEN " LOOKED
    "   ELSE verdict END AS verdict, session, open, was_open, token, next_token, tick, now_us"
    "  FROM checked),"
    " writes (part, key, text, woken) AS (TABLE lock_writes"
    "  UNION ALL SELECT $session_part, $session,"
    "  CASE WHEN NOT $leave THEN concat($attempt, substr(session, strpos(session, ' '))) END, NULL"
    "  FROM decided WHERE verdict = " DONE " AND $session IS NOT NULL)," APPLY_WRITES ",",

    /* The header is written only if the step has made a token or opened the table. */
    " outcome AS (SELECT verdict, open, minted OR open <> was_open AS is_new,"
    "  CASE WHEN minted THEN next_token ELSE token END AS token,"
    "  CASE WHEN minted THEN now_us / " TICK_US_SQL " ELSE tick END AS tick"
    "  FROM decided,"
    "  (SELECT EXISTS (SELECT FROM changed WHERE granted > 0) AS minted OFFSET 0) grants),"
    " header_written AS (UPDATE $table SET (open, token, tick) ="
    "  (SELECT open, token, tick FROM outcome) WHERE " HEADER " AND (SELECT is_new FROM outcome))",

    /* The reply. The last number of a change is lock_change.ahead. */
    " SELECT verdict, open, token, $server AS server,"
    "  (SELECT string_agg(concat(result, ' ', held, ' ', slots, ' ',"
    "   CASE WHEN $suspects IS NULL OR damaged THEN 0 ELSE (SELECT count(*) FROM"
    "    unnest(users[1 : coalesce(array_position(users, $session) - 1, cardinality(users))]) word"
    "    WHERE strpos($suspects, coalesce(nullif(split_part(word, ':', 2), ''), word)) = 0)"
    "   END, ' '), '' ORDER BY number) FROM changed) AS changes, " WAKE "  FROM outcome",
    NULL};

/* A step, apart from its removals. Parameters without a comment are members of lock_step. */
static const struct statement work = {
    "work",
    {
        {"parts", "int4[]"}, /* the rows that must exist */
        {"open", "bool"},
        {"session", "text"}, /* its ID, or NULL */
        {"session_part", "int4"},
        {"attempt", "int8"},
        {"confirmed", "int8"},
        {"new_session", "text"}, /* its text, if the step may create it */
        {"may_look", "bool"},
        {"beat_now", "int8"}, /* the sidecar's clock in microseconds */
        {"leave", "bool"},
        {"even_if_closed", "bool"},
        {"seen_token", "int8"},
        {"suspects", "text"}, /* their IDs with | between them, or NULL */
        /* These have one element for each change. */
        {"lock_parts", "int4[]"},
        {"keys", "text[]"},
        {"slots", "int4[]"},
        {"keeps", "int8[]"},
        {"takes", "int4[]"},
        {"waits", "int4[]"},
        {"returns", "int4[]"}, /* 0 or 1 */
    },
    work_pieces};

/* A commit only waits for the disk and the standbys if its transaction has written to the WAL.
 * Locking a row does that, and this kind of lock blocks no step. */
static const struct statement flush = {"flush",
                                       {{"part", "int4"}},
                                       (const char *const[]){"SELECT true AS flushed FROM " ROWS
                                                             " AND part = $part FOR KEY SHARE",
                                                             NULL}};

static const char *const epoch_pieces[] = {
    /* Creates the header or locks it. */
    "INSERT INTO $table AS old (namespace, part) VALUES ($namespace, 0)"
    " ON CONFLICT (namespace, part) DO UPDATE SET open = old.open;",

    /* What is left of a table with a missing row is emptied. */
    "WITH found AS MATERIALIZED (SELECT (epoch, token, tick, open) IS NOT NULL AND $last_part + 1 ="
    "  (SELECT count(*) FROM " ROWS " AND part BETWEEN 0 AND $last_part) AS whole"
    "  FROM $table WHERE " HEADER "),"
    " emptied AS (INSERT INTO $table (namespace, part)"
    "  SELECT $namespace, generate_series(1, $last_part) FROM found WHERE NOT whole"
    "  ON CONFLICT (namespace, part) DO UPDATE SET items = '{}')",

    /* The new epoch is 60 random bits. */
    " UPDATE $table SET"
    "  epoch = ('x' || translate(gen_random_uuid()::text, '-', ''))::bit(60)::int8,"
    "  open = false, token = coalesce(token, 0), tick = coalesce(tick, 0), server = " HOME
    "  WHERE " HEADER " AND (NOT (TABLE found) OR epoch = $closed OR NOT " AT_HOME ");"
    "SELECT epoch, open, token, $server AS server FROM $table WHERE " HEADER,
    NULL};

/* `closed` is the epoch to end, or 0. */
static const struct statement renew_epoch = {NULL, {{"closed", "int8"}}, epoch_pieces};

#define SESSION_ITEMS                                                                              \
    "SELECT key AS item, part, left(" SESSION ", 400) AS text"                                     \
    " FROM $table, jsonb_each_text(items) WHERE namespace = $namespace"                            \
    " AND part BETWEEN 1 AND " SESSION_PARTS_SQL
#define HEADER_ITEM "SELECT epoch::text, 0, left(open::text, 1) FROM $table WHERE " HEADER
#define READ_SESSIONS "(" SESSION_ITEMS " LIMIT " SESSIONS_MAX_SQL ")"

/* A survey must be taken while the header is locked. Otherwise another sidecar could remove a dead
 * holder that was in the step's way, and we would take that holder for a live one. But a long reply
 * may block the server until we read it, so it is sent after the commit, and waits in a setting
 * until then. Both happen in one message, which no pooler splits. */
static const struct statement save_survey = {
    .pieces = (const char *const[]){
        "SELECT set_config('gavel.survey', coalesce(json_object_agg(item, text), '{}')::text,"
        " false) IS NULL AS unsaved FROM " READ_SESSIONS " sessions",
        NULL}};
#define SEND_SURVEY                                                                                \
    "SELECT key AS item, 1 AS part, value AS text"                                                 \
    " FROM json_each_text(current_setting('gavel.survey')::json);"                                 \
    "SELECT set_config('gavel.survey', '', false);"

/* One statement, so that it sees the table as it was at one moment. It need not look for missing
 * rows: without its lock or its session, a step goes on to write, and `work` notices them. */
static const struct statement look = {
    NULL,
    {{"from_part", "int4"}, {"to_part", "int4"}, {"lock_parts", "int4[]"}, {"keys", "text[]"}},
    (const char *const[]){
        "(" SESSION_ITEMS " AND part BETWEEN $from_part AND $to_part LIMIT " SESSIONS_MAX_SQL ")",
        " UNION ALL " HEADER_ITEM " AND " AT_HOME,
        " UNION ALL SELECT key, part, left(value, " ITEM_MAX_SQL ")"
        "  FROM unnest($lock_parts, $keys) change (part, key), LATERAL (SELECT items ->> key AS"
        "  value FROM " ROWS " AND part = change.part OFFSET 0) item WHERE value IS NOT NULL",
        NULL}};

/* `only` is the key of the one lock to list, or NULL. */
static const struct statement listing = {
    NULL,
    {{"from_part", "int4"}, {"to_part", "int4"}, {"only", "text"}},
    (const char *const[]){
        READ_SESSIONS, " UNION ALL " HEADER_ITEM,
        " UNION ALL (SELECT left(key, 500), part, left(value, " ITEM_MAX_SQL ")"
        "  FROM $table, jsonb_each_text(items) WHERE namespace = $namespace"
        "  AND part BETWEEN $from_part AND $to_part AND key = coalesce($only, key)"
        "  ORDER BY key COLLATE \"C\" LIMIT " LIST_MAX_SQL ")",
        NULL}};

/* --- Statements ------------------------------------------------------------------------------- */

/* The start time alone is unique, see sql.h. Roles that are refused different parts of the full
 * identity would take the table from each other. */
static void add_server(struct pg_sql *sql, bool visible) {
    pg_sql_add(sql, "%s",
               visible ? "pg_catalog.to_char(pg_catalog.timezone('UTC',"
                         " pg_catalog.pg_postmaster_start_time()), 'YYYYMMDDHH24MISSUS')"
                       : "''::pg_catalog.text");
}

/* A statement, and the values of its parameters as SQL literals. */
struct arguments {
    const struct statement *statement;
    struct pg_sql values[PARAMETERS_MAX];
};

static size_t parameter_index(const struct statement *statement, const char *name) {
    for (size_t i = 0;; i++) {
        assert(statement->parameters[i].name != NULL);
        if (strcmp(statement->parameters[i].name, name) == 0) {
            return i;
        }
    }
}

static struct pg_sql *value_of(struct arguments *arguments, const char *name) {
    return &arguments->values[parameter_index(arguments->statement, name)];
}

static void add_placeholder(struct pg_sql *sql, const struct pg_named_message *message,
                            const char *name, const struct arguments *arguments) {
    if (name[0] == '\0') { /* the end of a regular expression */
        pg_sql_add(sql, "$");
    } else if (strcmp(name, "table") == 0) {
        pg_sql_add(sql, "%s", message->params->lock_table);
    } else if (strcmp(name, "namespace") == 0) {
        pg_sql_literal(sql, message->params->setup->namespace_);
    } else if (strcmp(name, "server") == 0) {
        add_server(sql, message->peer->server[0] != '\0');
    } else if (strcmp(name, "last_part") == 0) {
        pg_sql_add(sql, "%d", LAST_PART);
    } else if (strcmp(name, "token_max") == 0) {
        pg_sql_add(sql, "%" PRIu64, (uint64_t)TOKEN_MAX);
    } else {
        size_t i = parameter_index(arguments->statement, name);
        if (arguments->values[i].text == NULL) {
            pg_sql_add(sql, "$%zu", i + 1);
        } else {
            pg_sql_add(sql, "(%s::%s)", arguments->values[i].text,
                       arguments->statement->parameters[i].type);
        }
    }
}

/* Parameters without a value become $1, $2 and so on, for PREPARE. */
static void add_template(struct pg_sql *sql, const struct pg_named_message *message,
                         const struct arguments *arguments) {
    for (const char *const *piece = arguments->statement->pieces; *piece != NULL; piece++) {
        for (const char *at = *piece; *at != '\0';) {
            size_t length = strcspn(at, "$");
            pg_sql_add(sql, "%.*s", (int)length, at);
            at += length;
            if (*at == '$') {
                char name[32];
                length = strspn(++at, "abcdefghijklmnopqrstuvwxyz_");
                (void)snprintf(name, sizeof name, "%.*s", (int)length, at);
                add_placeholder(sql, message, name, arguments);
                at += length;
            }
        }
    }
    pg_sql_add(sql, ";");
}

static void add_prepare(struct pg_sql *sql, const struct pg_named_message *message,
                        const char *prefix, const struct statement *statement) {
    pg_sql_add(sql, "PREPARE %s_%s ", prefix, statement->name);
    for (size_t i = 0; statement->parameters[i].name != NULL; i++) {
        pg_sql_add(sql, "%s%s", i == 0 ? "(" : ",", statement->parameters[i].type);
    }
    pg_sql_add(sql, ") AS ");
    add_template(sql, message, &(struct arguments){.statement = statement});
}

/* Frees the values. */
static void add_statement(struct pg_sql *sql, const struct pg_named_message *message,
                          struct arguments *arguments) {
    const struct statement *statement = arguments->statement;
    if (statement->name != NULL && message->peer->prepared[0] != '\0') {
        pg_sql_add(sql, "EXECUTE %s_%s", message->peer->prepared, statement->name);
        for (size_t i = 0; statement->parameters[i].name != NULL; i++) {
            pg_sql_add(sql, "%s%s", i == 0 ? "(" : ",", arguments->values[i].text);
        }
        pg_sql_add(sql, ");");
    } else {
        add_template(sql, message, arguments);
    }
    for (size_t i = 0; i < PARAMETERS_MAX; i++) {
        free(arguments->values[i].text);
    }
}

/* Every plan is to use the primary key, however small the table looks. */
static void add_settings(struct pg_sql *sql, const struct pg_params *params) {
    pg_sql_transaction_settings(sql, params);
    pg_sql_add(sql, ", pg_catalog.set_config('plan_cache_mode', 'force_generic_plan', true),"
                    " pg_catalog.set_config('enable_seqscan', 'off', true),"
                    " pg_catalog.set_config('enable_bitmapscan', 'off', true);");
}

/* The settings are prepared too, because parsing and planning them costs more than running them. */
static void begin(struct pg_sql *sql, const struct pg_named_message *message) {
    pg_sql_add(sql, BEGIN_TRANSACTION);
    if (message->peer->prepared[0] != '\0') {
        /* A statement that changes its own search_path would be planned again each time. */
        pg_sql_add(sql, "SET LOCAL search_path = pg_catalog;EXECUTE %s_settings;",
                   message->peer->prepared);
    } else {
        add_settings(sql, message->params);
    }
    /* With SET, pg_stat_statements would get an entry for each value. */
    pg_sql_add(sql,
               "SET LOCAL lock_timeout = 0;SELECT set_config('statement_timeout', '%" PRId64
               "', true);",
               max_i64(1, message->timeout_ms));
}

static void commit(struct pg_sql *sql, const struct pg_named_message *message) {
    pg_sql_add(sql, "%sCOMMIT;",
               message->params->options->synchronous ? "SELECT " RETURNED_STANDBYS ";" : "");
}

/* --- Arguments -------------------------------------------------------------------------------- */

static unsigned session_part(uint64_t id) {
    return 1 + (unsigned)(id % PG_SESSION_PARTS);
}

/* This is part of the stored format. */
static unsigned lock_part(const char *name) {
    uint32_t hash = fnv32(FNV32_START, name, strlen(name));
    return PG_SESSION_PARTS + 1 + (hash ^ hash >> 16) % LOCK_PARTS;
}

static const char *format_key(const char *name, char key[2 * LOCK_NAME_MAX + 1]) {
    assert(strlen(name) <= LOCK_NAME_MAX);
    format_hex((const unsigned char *)name, strlen(name), key);
    return key;
}

/* An int8 takes the bits as they are. */
static void set_number(struct arguments *arguments, const char *name, uint64_t number) {
    pg_sql_add(value_of(arguments, name), "'%" PRId64 "'", (int64_t)number);
}

static void set_bool(struct arguments *arguments, const char *name, bool value) {
    pg_sql_add(value_of(arguments, name), "%s", value ? "true" : "false");
}

/* NULL for NULL. */
static void set_text(struct arguments *arguments, const char *name, const char *text) {
    if (text != NULL) {
        pg_sql_literal(value_of(arguments, name), text);
    } else {
        pg_sql_add(value_of(arguments, name), "NULL");
    }
}

/* Returns the array, ready for its next element. */
static struct pg_sql *next_element(struct arguments *arguments, const char *name) {
    struct pg_sql *array = value_of(arguments, name);
    pg_sql_add(array, "%s", array->length == 0 ? "'{" : ",");
    return array;
}

static void end_arrays(struct arguments *arguments) {
    const struct parameter *parameters = arguments->statement->parameters;
    for (size_t i = 0; parameters[i].name != NULL; i++) {
        if (strchr(parameters[i].type, '[') != NULL) {
            pg_sql_add(&arguments->values[i], "%s}'", arguments->values[i].length == 0 ? "'{" : "");
        }
    }
}

static void set_parts(struct arguments *arguments, const struct lock_step *step) {
    bool needed[LAST_PART + 1] = {false};
    needed[session_part(step->session)] = true;
    for (size_t i = 0; i < step->change_count; i++) {
        needed[lock_part(step->changes[i].name)] = true;
    }
    for (unsigned part = 1; part <= LAST_PART; part++) {
        if (needed[part] || (step->survey && part <= PG_SESSION_PARTS)) {
            pg_sql_add(next_element(arguments, "parts"), "%u", part);
        }
    }
}

static void add_key(struct arguments *arguments, const struct lock_change *change) {
    char key[2 * LOCK_NAME_MAX + 1];
    pg_sql_add(next_element(arguments, "lock_parts"), "%u", lock_part(change->name));
    pg_sql_add(next_element(arguments, "keys"), "%s", format_key(change->name, key));
}

static void add_change(struct arguments *arguments, const struct lock_change *change) {
    add_key(arguments, change);
    pg_sql_add(next_element(arguments, "slots"), "%u", change->slots);
    pg_sql_add(next_element(arguments, "keeps"), "%" PRId64, (int64_t)change->keep);
    pg_sql_add(next_element(arguments, "takes"), "%u", change->take);
    pg_sql_add(next_element(arguments, "waits"), "%u", change->wait);
    pg_sql_add(next_element(arguments, "returns"), "%d", change->returns);
}

static void set_suspects(struct arguments *arguments, const struct lock_step *step) {
    struct pg_sql ids = {0};
    for (size_t i = 0; i < step->suspect_count; i++) {
        pg_sql_add(&ids, "%s%016" PRIx64, i > 0 ? "|" : "", step->suspects[i]);
    }
    set_text(arguments, "suspects", ids.text);
    free(ids.text);
}

static void add_work(struct pg_sql *sql, const struct pg_named_message *message) {
    const struct lock_step *step = message->step;
    struct arguments arguments = {.statement = &work};
    struct lock_session fresh = {.lease_ms = step->lease_ms};
    char id[LOCK_ID_DIGITS + 1];
    char *text = NULL;
    if (step->confirmed == 0 && step->change_count > 0) {
        pg_copy_line(fresh.identity, sizeof fresh.identity, message->params->setup->identity);
        text = lock_session_format(&fresh);
    }
    set_parts(&arguments, step);
    set_bool(&arguments, "open", step->open);
    set_text(&arguments, "session", step->session != 0 ? lock_id_format(step->session, id) : NULL);
    set_number(&arguments, "session_part", session_part(step->session));
    set_number(&arguments, "attempt", step->attempt);
    set_number(&arguments, "confirmed", step->confirmed);
    set_text(&arguments, "new_session", text);
    set_bool(&arguments, "may_look", step->may_look);
    set_number(&arguments, "beat_now", (uint64_t)(clock_now().real_ns / NS_PER_US));
    set_bool(&arguments, "leave", step->leave);
    set_bool(&arguments, "even_if_closed", step->even_if_closed);
    set_number(&arguments, "seen_token", step->seen_token);
    set_suspects(&arguments, step);
    for (size_t i = 0; i < step->change_count; i++) {
        add_change(&arguments, &step->changes[i]);
    }
    end_arrays(&arguments);
    add_statement(sql, message, &arguments);
    free(text);
}

static void add_removals(struct pg_sql *sql, const struct pg_named_message *message) {
    struct arguments arguments = {.statement = &remove_sessions};
    for (size_t i = 0; i < message->step->removal_count; i++) {
        const struct lock_removal *removal = &message->step->removals[i];
        pg_sql_add(next_element(&arguments, "parts"), "%u", session_part(removal->session));
        pg_sql_add(next_element(&arguments, "ids"), "%016" PRIx64, removal->session);
        pg_sql_add(next_element(&arguments, "beats"), "%" PRId64, (int64_t)removal->beat);
    }
    end_arrays(&arguments);
    add_statement(sql, message, &arguments);
}

/* The row is random, because transactions that share one cost the server a multixact. */
static void add_flush(struct pg_sql *sql, const struct pg_named_message *message) {
    struct arguments arguments = {.statement = &flush};
    uint16_t random;
    random_bytes(&random, sizeof random);
    set_number(&arguments, "part", PG_SESSION_PARTS + 1 + (unsigned)random % LOCK_PARTS);
    add_statement(sql, message, &arguments);
}

/* --- Messages --------------------------------------------------------------------------------- */

void pg_sql_step_facts(struct pg_sql *sql, bool with_server) {
    pg_sql_add(sql, "SELECT pg_catalog.pg_backend_pid() AS pid, pg_catalog.pg_is_in_recovery() AS"
                    " recovery, pg_catalog.current_setting('transaction_read_only') AS read_only,"
                    " pg_catalog.current_setting('synchronous_standby_names') AS standby_names, ");
    add_server(sql, with_server);
    pg_sql_add(sql, " AS server");
}

void pg_sql_step_check(struct pg_sql *sql, const struct pg_named_message *message) {
    pg_sql_begin(sql, message->params);
    pg_sql_table(sql, message->params, &pg_lock_table);
    pg_sql_exposed(sql, message->params);
    pg_sql_add(sql, "SELECT current_user AS role;COMMIT");
}

void pg_sql_step_prepare(struct pg_sql *sql, const struct pg_named_message *message,
                         const char *prefix) {
    begin(sql, message);
    /* The server ends the session of a sidecar that has vanished. */
    pg_sql_add(sql, "SET idle_session_timeout = %d;", IDLE_MS);
    pg_sql_add(sql, "PREPARE %s_settings AS ", prefix);
    add_settings(sql, message->params);
    add_prepare(sql, message, prefix, &lock_header);
    add_prepare(sql, message, prefix, &work);
    add_prepare(sql, message, prefix, &flush);
    pg_sql_add(sql, "COMMIT");
}

/* Each session has its own channel, and pg_stat_statements keeps an entry for each LISTEN with a
 * new name. By default it doesn't look inside a DO block, whose text is always the same here. */
static void add_listen(struct pg_sql *sql, const struct pg_named_message *message) {
    uint64_t session = message->step->session;
    if (message->peer->plain_listen) {
        pg_sql_add(sql, "UNLISTEN *;LISTEN " CHANNEL "%016" PRIx64 ";", session);
        return;
    }
    pg_sql_add(sql,
               "UNLISTEN *;SELECT set_config('gavel.channel', '" CHANNEL "%016" PRIx64 "', true);"
               "DO $$BEGIN EXECUTE 'LISTEN ' || current_setting('gavel.channel'); END$$;",
               session);
}

void pg_sql_step(struct pg_sql *sql, const struct pg_named_message *message, bool listen) {
    const struct lock_step *step = message->step;
    struct arguments header = {.statement = &lock_header};
    begin(sql, message);
    if (listen) {
        add_listen(sql, message);
    }
    set_number(&header, "epoch", step->epoch);
    add_statement(sql, message, &header);
    if (step->removal_count > 0) {
        add_removals(sql, message);
    }
    add_work(sql, message);
    if (step->survey) {
        add_statement(sql, message, &(struct arguments){.statement = &save_survey});
    }
    /* This frees the header at once. The second commit makes both durable. */
    pg_sql_add(sql, "SET LOCAL synchronous_commit = off;COMMIT;");
    begin(sql, message);
    if (step->survey) {
        pg_sql_add(sql, SEND_SURVEY);
    }
    add_flush(sql, message);
    commit(sql, message);
}

void pg_sql_step_look(struct pg_sql *sql, const struct pg_named_message *message) {
    const struct lock_step *step = message->step;
    struct arguments arguments = {.statement = &look};
    bool all_sessions = step->confirmed == 0;
    for (size_t i = 0; i < step->change_count; i++) {
        add_key(&arguments, &step->changes[i]);
        all_sessions |= step->changes[i].returns;
    }
    set_number(&arguments, "from_part", all_sessions ? 1 : session_part(step->session));
    set_number(&arguments, "to_part",
               all_sessions ? PG_SESSION_PARTS : session_part(step->session));
    end_arrays(&arguments);
    begin(sql, message);
    add_statement(sql, message, &arguments);
    pg_sql_add(sql, "COMMIT");
}

void pg_sql_step_epoch(struct pg_sql *sql, const struct pg_named_message *message) {
    struct arguments arguments = {.statement = &renew_epoch};
    set_number(&arguments, "closed", message->step->close ? message->step->epoch : 0);
    begin(sql, message);
    add_statement(sql, message, &arguments);
    commit(sql, message);
}

void pg_sql_step_listing(struct pg_sql *sql, const struct pg_named_message *message) {
    const char *only = message->step->only;
    struct arguments arguments = {.statement = &listing};
    char key[2 * LOCK_NAME_MAX + 1];
    set_number(&arguments, "from_part", only != NULL ? lock_part(only) : PG_SESSION_PARTS + 1);
    set_number(&arguments, "to_part", only != NULL ? lock_part(only) : LAST_PART);
    set_text(&arguments, "only", only != NULL ? format_key(only, key) : NULL);
    begin(sql, message);
    add_statement(sql, message, &arguments);
    pg_sql_add(sql, "COMMIT");
}
