#include "store/postgres/gate.h"

#include "base/clock.h"
#include "base/minmax.h"
#include "base/random.h"
#include "store/postgres/table.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ADDRESS_TIMEOUT_NS (2 * NS_PER_S)
#define RECHECKS 2
#define SECOND_IDLE_STEPS (RECHECKS + PG_FEATURE_COUNT + 4) /* while its transaction is open */

static void next_address(struct pg_gate *gate);

/* The link that is being opened, or NULL. */
static const struct pg_link *opening_link(const struct pg_gate *gate) {
    if (gate->step == PG_GATE_CONNECT) {
        return gate->link;
    }
    return gate->step == PG_GATE_CONNECT_SECOND ? &gate->second : NULL;
}

/* Whether to leave this address early, because it has not let us in yet and there are others. */
static bool may_skip(const struct pg_gate *gate) {
    const struct pg_route *route = gate->route;
    bool last =
        route->hosts_tried == route->target.count && route->next_address == route->address_count;
    return !last && !gate->patient && gate->step <= PG_GATE_CONNECT;
}

/* The timeout for one round trip. */
static int64_t step_timeout_ns(const struct pg_gate *gate) {
    int64_t limit = may_skip(gate) ? ADDRESS_TIMEOUT_NS
                                   : max_i64(2 * ADDRESS_TIMEOUT_NS, gate->params->connect_step_ns);
    int64_t given = gate->route->target.connect_timeout_ns;
    return given > 0 && given < limit ? given : limit;
}

static void begin_step(struct pg_gate *gate, enum pg_gate_step step) {
    gate->step = step;
    timer_start_after(&gate->timer, step_timeout_ns(gate));
}

const char *pg_gate_awaited(const struct pg_gate *gate) {
    if (gate->step <= PG_GATE_RESOLVE) {
        return "the look-up of the host name";
    }
    const struct pg_link *link = opening_link(gate);
    return link != NULL ? pg_link_awaited(link) : "a check of the new session";
}

void pg_gate_cancel(struct pg_gate *gate) {
    if (gate->step != PG_GATE_IDLE) {
        pg_link_close(gate->link);
    }
    gate->step = PG_GATE_IDLE;
    pg_link_close(&gate->second);
    pg_route_cancel(gate->route);
    timer_stop(&gate->timer);
}

static void record_failure(struct pg_gate *gate, enum pg_failure failure, const char *text) {
    static const int weight[] = {[PG_FAILURE_LOST] = 0,
                                 [PG_FAILURE_WRONG_SERVER] = 1,
                                 [PG_FAILURE_TEMPORARY] = 2,
                                 [PG_FAILURE_OTHER] = 3,
                                 [PG_FAILURE_CONFIG] = 4};
    if (gate->text[0] == '\0' || weight[failure] >= weight[gate->failure]) {
        gate->failure = failure;
        pg_copy_line(gate->text, sizeof gate->text, text);
    }
}

static void fail(struct pg_gate *gate) {
    pg_gate_cancel(gate);
    gate->failed(gate->context, gate->failure, gate->text);
}

static void leave_address(struct pg_gate *gate, enum pg_failure failure, const char *text) {
    record_failure(gate, failure, text);
    pg_link_close(gate->link);
    pg_link_close(&gate->second);
    next_address(gate); /* may call `failed` */
}

/* Records why this address cannot be used, and tries the next one. */
static void reject_address(struct pg_gate *gate, enum pg_failure failure, const char *why) {
    char where[80];
    char text[2 * PG_TEXT_MAX];
    pg_route_describe(gate->route, where, sizeof where);
    (void)snprintf(text, sizeof text, "%s: %s", where, why);
    leave_address(gate, failure, text);
}

static void send_query(struct pg_gate *gate, struct pg_link *link, enum pg_gate_step step,
                       struct pg_sql *sql) {
    begin_step(gate, step);
    bool sent = pg_link_send(link, sql->text);
    free(sql->text);
    if (!sent) {
        reject_address(gate, PG_FAILURE_LOST, "the connection was lost");
    }
}

static void query_facts(struct pg_gate *gate) {
    struct pg_sql sql = {0};
    pg_sql_facts(&sql, gate->peer.refused);
    pg_sql_table(&sql, gate->params, &pg_election_table);
    pg_sql_exposed(&sql, gate->params);
    pg_sql_sequence(&sql, gate->params);
    send_query(gate, gate->link, PG_GATE_FACTS, &sql);
}

static void connect_second(struct pg_gate *gate) {
    assert(gate->second.state == PG_LINK_DOWN);
    enum pg_failure failure;
    char text[PG_TEXT_MAX];
    begin_step(gate, PG_GATE_CONNECT_SECOND);
    if (!pg_route_open(gate->route, &gate->second, &failure, text)) {
        reject_address(gate, failure, text);
    }
}

static void begin_second(struct pg_gate *gate) {
    struct pg_sql sql = {0};
    pg_sql_add(&sql, "BEGIN;SET LOCAL idle_in_transaction_session_timeout = %" PRId64 ";",
               SECOND_IDLE_STEPS * gate->params->connect_step_ns / NS_PER_MS);
    pg_sql_facts(&sql, gate->peer.refused);
    send_query(gate, &gate->second, PG_GATE_SECOND_BEGIN, &sql);
}

static void recheck(struct pg_gate *gate) {
    struct pg_sql sql = {0};
    pg_sql_facts(&sql, gate->peer.refused);
    send_query(gate, gate->link, PG_GATE_RECHECK, &sql);
}

static void try_next_feature(struct pg_gate *gate) {
    assert(gate->next_feature <= PG_FEATURE_COUNT);
    struct pg_sql sql = {0};
    if (gate->next_feature == PG_FEATURE_COUNT) {
        query_facts(gate);
        return;
    }
    if (PQtransactionStatus(gate->link->conn) == PQTRANS_INERROR) {
        pg_sql_add(&sql, "ROLLBACK;");
    }
    pg_sql_try_feature(&sql, gate->next_feature++);
    send_query(gate, gate->link, PG_GATE_FEATURES, &sql);
}

static void create_table(struct pg_gate *gate) {
    assert(gate->table_missing);
    struct pg_sql sql = {0};
    pg_sql_add(&sql, "ROLLBACK;");
    pg_sql_create(&sql, gate->params, &pg_election_table, gate->creation);
    gate->creations++;
    send_query(gate, &gate->second, PG_GATE_CREATE, &sql);
}

static void set_up_session(struct pg_gate *gate) {
    assert(!gate->table_missing);
    bool transaction = gate->params->options->transaction;
    struct pg_sql sql = {0};
    random_bytes(&gate->random_key, sizeof gate->random_key);
    gate->random_key >>= 1;
    if (transaction) {
        pg_sql_add(&sql, "BEGIN ISOLATION LEVEL READ COMMITTED READ ONLY;");
    }
    pg_sql_settings(&sql, gate->params, gate->peer.refused, transaction);
    pg_sql_read_settings(&sql);
    pg_sql_add(&sql, "SELECT pg_catalog.pg_try_advisory_%slock(%" PRIu64 ") AS random",
               transaction ? "xact_" : "", gate->random_key);
    send_query(gate, gate->link, PG_GATE_SETUP, &sql);
}

static void try_lock_on_second(struct pg_gate *gate) {
    struct pg_sql sql = {0};
    pg_sql_add(&sql, "SELECT pg_catalog.pg_try_advisory_xact_lock(%" PRIu64 ") AS random; ROLLBACK",
               gate->random_key);
    send_query(gate, &gate->second, PG_GATE_SECOND_TRY, &sql);
}

static void finish(struct pg_gate *gate) {
    /* If this is the retry after a refused LISTEN, the key may be unlocked already. */
    bool listens = (gate->peer.refused & 1U << PG_FEATURE_LISTEN) == 0;
    struct pg_sql sql = {0};
    if (gate->params->options->transaction) {
        pg_sql_add(&sql, "SELECT true AS random; ROLLBACK");
    } else {
        pg_sql_add(&sql, "SELECT pg_catalog.pg_advisory_unlock(%" PRIu64 ")%s AS random%s",
                   gate->random_key, listens ? "" : " IS NOT NULL",
                   listens ? "; LISTEN " PG_CHANNEL : "");
    }
    send_query(gate, gate->link, PG_GATE_FINISH, &sql);
}

static void after_facts(struct pg_gate *gate) {
    if (gate->second.state == PG_LINK_DOWN) {
        connect_second(gate);
    } else if (gate->table_missing && gate->creations < PG_CREATIONS_MAX) {
        create_table(gate);
    } else if (gate->table_missing) {
        reject_address(gate, PG_FAILURE_OTHER,
                       "created the table gavel_election, but cannot find it");
    } else {
        set_up_session(gate);
    }
}

/* Connects to the same address again, with a mark on both connections. */
static void connect_marked(struct pg_gate *gate) {
    assert(!gate->marked);
    enum pg_failure failure;
    char text[PG_TEXT_MAX];
    uint64_t mark;
    random_bytes(&mark, sizeof mark);
    pg_link_close(gate->link);
    pg_link_close(&gate->second);
    gate->marked = true;
    gate->proxied = false;
    (void)snprintf(gate->link->mark, sizeof gate->link->mark, "a%" PRIx64, mark);
    (void)snprintf(gate->second.mark, sizeof gate->second.mark, "b%" PRIx64, mark);
    begin_step(gate, PG_GATE_CONNECT);
    if (!pg_route_open(gate->route, gate->link, &failure, text)) {
        reject_address(gate, failure, text);
    }
}

/* Whether only a mark can show that this is no pooler. */
static bool needs_mark(const struct pg_gate *gate) {
    const struct pg_options *options = gate->params->options;
    return gate->proxied && !gate->marked && !options->transaction && !options->session_pooler;
}

static void after_recheck(struct pg_gate *gate) {
    if (needs_mark(gate)) {
        connect_marked(gate);
    } else if (--gate->rechecks > 0) {
        recheck(gate);
    } else if (gate->table_missing) {
        create_table(gate);
    } else {
        set_up_session(gate);
    }
}

static void succeed(struct pg_gate *gate) {
    assert(gate->step == PG_GATE_FINISH);
    gate->step = PG_GATE_IDLE;
    gate->skipped = false;
    gate->route->preferred = gate->route->host;
    pg_link_close(&gate->second);
    timer_stop(&gate->timer);
    gate->opened(gate->context, &gate->peer);
}

/* Why an address was rejected. The checks below fill it in and return false. */
struct rejection {
    enum pg_failure failure;
    char text[PG_TEXT_MAX];
};

static bool reject(struct rejection *rejection, enum pg_failure failure, const char *text) {
    rejection->failure = failure;
    pg_copy_line(rejection->text, sizeof rejection->text, text);
    return false;
}

static bool reject_format(struct rejection *rejection) {
    return reject(rejection, PG_FAILURE_OTHER, "unexpected reply; is this a PostgreSQL server?");
}

static bool check_table(struct pg_gate *gate, const struct pg_reply *reply,
                        struct rejection *rejection) {
    char text[PG_TEXT_MAX];
    enum pg_table_state state =
        pg_table_check(&pg_election_table, gate->params, gate->role, reply, text);
    gate->peer.no_table = state == PG_TABLE_MISSING && gate->params->setup->guest;
    gate->table_missing = state == PG_TABLE_MISSING && !gate->peer.no_table;
    gate->creation = pg_table_creation(reply);
    gate->peer.exposed = pg_table_report_exposed(reply, &gate->exposed_limit);
    return state == PG_TABLE_GOOD || state == PG_TABLE_MISSING ||
           reject(rejection, PG_FAILURE_CONFIG, text);
}

static bool check_sequence(struct pg_gate *gate, const struct pg_reply *reply,
                           struct rejection *rejection) {
    const PGresult *sequence = pg_find_result(reply, "sequence");
    char text[2 * PG_TEXT_MAX];
    if (gate->params->sequence == NULL) {
        return true;
    }
    if (sequence == NULL || strcmp(pg_value(sequence, 0, "sequence"), "S") != 0) {
        (void)snprintf(text, sizeof text,
                       "sequence %.60s does not exist: create it, or change --pg-token",
                       gate->params->options->sequence);
        return reject(rejection, PG_FAILURE_CONFIG, text);
    }
    if (strcmp(pg_value(sequence, 0, "cache"), "1") != 0 ||
        strtol(pg_value(sequence, 0, "step"), NULL, 10) <= 0 ||
        pg_is_true(pg_value(sequence, 0, "cycle")) ||
        strcmp(pg_value(sequence, 0, "persistence"), "p") != 0) {
        (void)snprintf(text, sizeof text,
                       "sequence %.40s does not guarantee increasing tokens: it must be logged, "
                       "with CACHE 1 INCREMENT 1 NO CYCLE (ALTER SEQUENCE)",
                       gate->params->options->sequence);
        return reject(rejection, PG_FAILURE_CONFIG, text);
    }
    (void)snprintf(text, sizeof text, "role %.30s needs USAGE on sequence %.60s: use GRANT",
                   gate->role, gate->params->options->sequence);
    return pg_is_true(pg_value(sequence, 0, "granted")) ||
           reject(rejection, PG_FAILURE_CONFIG, text);
}

static bool check_server(struct pg_gate *gate, const PGresult *facts, struct rejection *rejection) {
    if (strtol(pg_value(facts, 0, "version"), NULL, 10) < PG_VERSION_MIN) {
        return reject(rejection, PG_FAILURE_CONFIG, "gavel requires PostgreSQL 14 or later");
    }
    if (pg_is_true(pg_value(facts, 0, "recovery"))) {
        return reject(
            rejection, PG_FAILURE_WRONG_SERVER,
            "not-primary: the server is a standby in recovery and cannot hold an election");
    }
    if (strcmp(pg_value(facts, 0, "read_only"), "off") != 0) {
        return reject(rejection, PG_FAILURE_WRONG_SERVER,
                      "read-only: the server accepts no writes (default_transaction_read_only)");
    }
    if (strcmp(pg_value(facts, 0, "held"), "0") != 0) {
        return reject(rejection, PG_FAILURE_CONFIG,
                      "pooler-detected: a new session already holds an advisory lock");
    }
    pg_copy_line(gate->peer.identity, sizeof gate->peer.identity, pg_value(facts, 0, "identity"));
    pg_copy_line(gate->peer.database, sizeof gate->peer.database, pg_value(facts, 0, "database"));
    pg_copy_line(gate->peer.backend, sizeof gate->peer.backend, pg_value(facts, 0, "backend"));
    pg_copy_line(gate->role, sizeof gate->role, pg_value(facts, 0, "role"));
    gate->peer.pid = (int)strtol(pg_value(facts, 0, "pid"), NULL, 10);
    bool whole = gate->peer.identity[0] != '\0' && gate->peer.database[0] != '\0' &&
                 gate->peer.backend[0] != '\0' && gate->peer.pid > 0;
    return whole || reject_format(rejection);
}

/* Whether the session was started by this connection's startup message. */
static bool is_own_session(const struct pg_gate *gate, const struct pg_link *link,
                           const PGresult *facts) {
    return gate->marked
               ? strcmp(pg_value(facts, 0, "mark"), link->mark) == 0
               : PQbackendPID(link->conn) == (int)strtol(pg_value(facts, 0, "pid"), NULL, 10);
}

static bool check_facts(struct pg_gate *gate, const struct pg_reply *reply,
                        struct rejection *rejection) {
    const PGresult *facts = pg_find_result(reply, "pid");
    if (facts == NULL || PQntuples(facts) != 1) {
        return reject_format(rejection);
    }
    int pid = gate->peer.pid;
    bool again = gate->second.state != PG_LINK_DOWN;
    if (!check_server(gate, facts, rejection)) {
        return false;
    }
    if (again && pid != gate->peer.pid && !gate->params->options->transaction) {
        return reject(rejection, PG_FAILURE_CONFIG,
                      "pooler-detected: the connection moved to another session");
    }
    gate->proxied = gate->proxied || !is_own_session(gate, gate->link, facts);
    return check_table(gate, reply, rejection) && check_sequence(gate, reply, rejection);
}

static const char hidden_pooler[] = "pooler-detected: connect to PostgreSQL directly, or match its "
                                    "pool mode with --pg-pooler session or --pg-lock transaction";

static bool reject_pooler(struct rejection *rejection) {
    return reject(rejection, PG_FAILURE_CONFIG,
                  "pooler-detected: connections share sessions: connect to PostgreSQL "
                  "directly, or use --pg-lock transaction");
}

static bool check_second(struct pg_gate *gate, const struct pg_reply *reply,
                         struct rejection *rejection) {
    const PGresult *facts = pg_find_result(reply, "pid");
    if (facts == NULL || PQntuples(facts) != 1) {
        return reject_format(rejection);
    }
    if (strcmp(pg_value(facts, 0, "identity"), gate->peer.identity) != 0) {
        return reject(rejection, PG_FAILURE_WRONG_SERVER,
                      "two connections to this address reached different servers");
    }
    int pid = (int)strtol(pg_value(facts, 0, "pid"), NULL, 10);
    if (gate->params->options->transaction) {
        return true;
    }
    gate->proxied = gate->proxied || !is_own_session(gate, &gate->second, facts);
    return pid != gate->peer.pid || reject_pooler(rejection);
}

static bool check_recheck(struct pg_gate *gate, const struct pg_reply *reply,
                          struct rejection *rejection) {
    const PGresult *facts = pg_find_result(reply, "pid");
    if (facts == NULL || PQntuples(facts) != 1) {
        return reject_format(rejection);
    }
    if (gate->params->options->transaction) {
        return true;
    }
    if (strcmp(pg_value(facts, 0, "backend"), gate->peer.backend) != 0) {
        return reject_pooler(rejection);
    }
    bool refused = gate->marked && gate->proxied;
    return !refused || reject(rejection, PG_FAILURE_CONFIG, hidden_pooler);
}

static void record_refused(struct pg_gate *gate, const char *what, const char *text) {
    size_t used = strlen(gate->refused);
    (void)snprintf(gate->refused + used, sizeof gate->refused - used, "%s%s (%s)",
                   used > 0 ? ", " : "", what, text);
}

/* Whether the gate can continue despite an error. */
static bool check_error(struct pg_gate *gate, const struct pg_reply *reply) {
    bool refused = reply->failure != PG_FAILURE_LOST && reply->failure != PG_FAILURE_TEMPORARY;
    if (gate->step == PG_GATE_CREATE) {
        return pg_table_was_created(reply);
    }
    if (!refused) {
        return false;
    }
    if (gate->step == PG_GATE_FEATURES) {
        assert(gate->next_feature > 0);
        gate->peer.refused |= 1U << (gate->next_feature - 1);
        record_refused(gate, pg_feature_name(gate->next_feature - 1), reply->text);
        return true;
    }
    if ((gate->step == PG_GATE_FACTS || gate->step == PG_GATE_SETUP) && gate->next_feature == 0) {
        gate->step = PG_GATE_FEATURES;
        return true;
    }
    if (gate->step == PG_GATE_FINISH && (gate->peer.refused & 1U << PG_FEATURE_LISTEN) == 0) {
        gate->peer.refused |= 1U << PG_FEATURE_LISTEN; /* followers poll anyway */
        record_refused(gate, "LISTEN", reply->text);
        gate->step = PG_GATE_SECOND_TRY; /* repeats PG_GATE_FINISH, now without LISTEN */
        return true;
    }
    return false;
}

static const char *setting(const PGresult *settings, const char *name) {
    for (int row = 0; row < PQntuples(settings); row++) {
        if (strcmp(pg_value(settings, row, "settings"), name) == 0) {
            return pg_value(settings, row, "setting");
        }
    }
    return "";
}

/* Some platforms ignore this setting instead of refusing it. */
static void check_client_check(struct pg_gate *gate, const PGresult *settings) {
    enum pg_feature feature = PG_FEATURE_CLIENT_CHECK;
    const char *value = setting(settings, pg_feature_name(feature));
    if ((gate->peer.refused & 1U << feature) == 0 &&
        strtoll(value, NULL, 10) != gate->params->attempt_ms) {
        gate->peer.refused |= 1U << feature;
        record_refused(gate, pg_feature_name(feature), "it cannot be changed");
    }
}

static bool check_settings(struct pg_gate *gate, const struct pg_reply *reply,
                           struct rejection *rejection) {
    const struct pg_params *params = gate->params;
    const struct {
        const char *name;
        int64_t value;
    } wanted[] = {{"idle_session_timeout", params->lease_ms},
                  {"idle_in_transaction_session_timeout", params->lease_ms},
                  {"statement_timeout", params->statement_ms},
                  {"lock_timeout", params->attempt_ms}};
    const PGresult *settings = pg_find_result(reply, "settings");
    if (settings == NULL) {
        return reject_format(rejection);
    }
    check_client_check(gate, settings);
    for (size_t i = 0; i < sizeof wanted / sizeof wanted[0]; i++) {
        char number[24];
        char text[PG_TEXT_MAX];
        (void)snprintf(number, sizeof number, "%" PRId64, wanted[i].value);
        if (strcmp(setting(settings, wanted[i].name), number) != 0) {
            (void)snprintf(text, sizeof text, "%s was set to %s ms, but is %.20s", wanted[i].name,
                           number, setting(settings, wanted[i].name));
            return reject(rejection, PG_FAILURE_CONFIG, text);
        }
    }
    const char *limit = setting(settings, "transaction_timeout"); /* "" before PostgreSQL 17 */
    if (params->options->transaction && limit[0] != '\0' && strcmp(limit, "0") != 0) {
        char text[2 * PG_TEXT_MAX];
        (void)snprintf(text, sizeof text,
                       "transaction_timeout is %.20s ms and would end the lock's transaction: "
                       "ALTER ROLE %.60s SET transaction_timeout = 0",
                       limit, gate->role);
        return reject(rejection, PG_FAILURE_CONFIG, text);
    }
    return strcmp(setting(settings, "search_path"), "pg_catalog") == 0 || reject_format(rejection);
}

static bool random_lock_returned(const struct pg_reply *reply, const char *value) {
    const PGresult *result = pg_find_result(reply, "random");
    return result != NULL && strcmp(pg_value(result, 0, "random"), value) == 0;
}

static bool check_reply(struct pg_gate *gate, const struct pg_reply *reply,
                        struct rejection *rejection) {
    switch (gate->step) {
    case PG_GATE_FACTS:
        return check_facts(gate, reply, rejection);
    case PG_GATE_SECOND_BEGIN:
        return check_second(gate, reply, rejection);
    case PG_GATE_RECHECK:
        return check_recheck(gate, reply, rejection);
    case PG_GATE_SETUP:
        if (!random_lock_returned(reply, "t")) {
            pg_copy_line(rejection->text, PG_TEXT_MAX,
                         "a test lock on a random key was not granted");
            return false;
        }
        return check_settings(gate, reply, rejection);
    case PG_GATE_SECOND_TRY:
        pg_copy_line(rejection->text, PG_TEXT_MAX,
                     "this server cannot hold an election: its advisory locks do not "
                     "exclude other sessions");
        return random_lock_returned(reply, "f");
    case PG_GATE_FINISH:
        pg_copy_line(rejection->text, PG_TEXT_MAX, "the test lock could not be released");
        return random_lock_returned(reply, "t");
    case PG_GATE_CREATE:
    case PG_GATE_FEATURES:
    case PG_GATE_IDLE:
    case PG_GATE_START:
    case PG_GATE_RESOLVE:
    case PG_GATE_CONNECT:
    case PG_GATE_CONNECT_SECOND:
        break;
    }
    return true;
}

static void next_step(struct pg_gate *gate) {
    switch (gate->step) {
    case PG_GATE_FACTS:
        after_facts(gate);
        break;
    case PG_GATE_FEATURES:
        try_next_feature(gate);
        break;
    case PG_GATE_SECOND_BEGIN:
        gate->rechecks = gate->params->options->transaction ? 1 : RECHECKS;
        recheck(gate);
        break;
    case PG_GATE_RECHECK:
        after_recheck(gate);
        break;
    case PG_GATE_CREATE:
        query_facts(gate);
        break;
    case PG_GATE_SETUP:
        try_lock_on_second(gate);
        break;
    case PG_GATE_SECOND_TRY:
        finish(gate);
        break;
    case PG_GATE_FINISH:
        succeed(gate);
        break;
    case PG_GATE_IDLE:
    case PG_GATE_START:
    case PG_GATE_RESOLVE:
    case PG_GATE_CONNECT:
    case PG_GATE_CONNECT_SECOND:
        break;
    }
}

static void on_reply(void *context, const struct pg_reply *reply) {
    struct pg_gate *gate = context;
    struct rejection rejection = {.failure = PG_FAILURE_CONFIG, .text = ""};
    if (reply->failed && check_error(gate, reply)) {
        next_step(gate);
        return;
    }
    if (reply->failed) {
        bool second = gate->step == PG_GATE_SECOND_BEGIN;
        char text[PG_TEXT_MAX + 48];
        (void)snprintf(text, sizeof text, "%s%s", second ? "cannot begin a transaction: " : "",
                       reply->text);
        reject_address(gate, reply->failure, text);
    } else if (!check_reply(gate, reply, &rejection)) {
        reject_address(gate, rejection.failure, rejection.text);
    } else {
        next_step(gate);
    }
}

static void on_opened(void *context) {
    struct pg_gate *gate = context;
    if (gate->step == PG_GATE_CONNECT) {
        query_facts(gate);
    } else if (gate->step == PG_GATE_CONNECT_SECOND) {
        begin_second(gate);
    }
}

static void on_down(void *context, enum pg_failure failure, const char *text) {
    const struct pg_gate *gate = context;
    bool connecting = gate->step == PG_GATE_CONNECT || gate->step == PG_GATE_CONNECT_SECOND;
    if (gate->marked && connecting && failure != PG_FAILURE_LOST) {
        /* The unmarked connection worked: a pooler refuses the startup option. */
        reject_address(context, PG_FAILURE_CONFIG, hidden_pooler);
        return;
    }
    reject_address(context, failure, text);
}

static const struct pg_link_events link_events = {on_opened, on_down, on_reply, NULL};

static void next_address(struct pg_gate *gate) {
    enum pg_failure failure;
    char text[PG_TEXT_MAX];
    for (;;) {
        switch (pg_route_next(gate->route)) {
        case PG_ROUTE_RESOLVING:
            begin_step(gate, PG_GATE_RESOLVE);
            return;
        case PG_ROUTE_END:
            if (gate->route->error[0] != '\0') {
                record_failure(gate, PG_FAILURE_LOST, gate->route->error);
            }
            fail(gate);
            return;
        case PG_ROUTE_READY:
            break;
        }
        begin_step(gate, PG_GATE_CONNECT);
        gate->timed_out = false;
        gate->proxied = false;
        gate->marked = false;
        gate->link->mark[0] = '\0';
        gate->second.mark[0] = '\0';
        gate->table_missing = false;
        gate->creations = 0;
        gate->next_feature = 0;
        gate->refused[0] = '\0';
        gate->peer.refused = 0;
        gate->link->events = &link_events;
        gate->link->context = gate;
        if (pg_route_open(gate->route, gate->link, &failure, text)) {
            return;
        }
        record_failure(gate, failure, text);
    }
}

static void on_resolved(void *context) {
    struct pg_gate *gate = context;
    assert(gate->step == PG_GATE_RESOLVE);
    next_address(gate);
}

static void reject_silent_address(struct pg_gate *gate) {
    /* A pooler handles the login itself, and needs a session for the first query. */
    bool first_query =
        gate->step == PG_GATE_FACTS || (gate->step == PG_GATE_SECOND_BEGIN && gate->proxied);
    const struct pg_options *options = gate->params->options;
    bool pooler = gate->proxied || options->transaction || options->session_pooler;
    char what[PG_TEXT_MAX];
    char text[PG_TEXT_MAX];
    (void)snprintf(what, sizeof what,
                   "connecting timed out: no reply to %s within %" PRId64 " ms%s",
                   pg_gate_awaited(gate), step_timeout_ns(gate) / NS_PER_MS,
                   first_query && pooler ? " (a pooler may have no free session)" : "");
    pg_route_blame(gate->route, what, text);
    leave_address(gate, PG_FAILURE_LOST, text);
}

static void on_timer(struct timer *timer) {
    struct pg_gate *gate = timer->context;
    const struct pg_link *link = opening_link(gate);
    if (link != NULL && clock_now().boot_ns < link->step_began_ns + step_timeout_ns(gate)) {
        timer_start(timer, link->step_began_ns + step_timeout_ns(gate));
        return;
    }
    gate->timed_out = gate->step != PG_GATE_START;
    gate->skipped = gate->skipped || (gate->timed_out && may_skip(gate));
    if (gate->step == PG_GATE_START) {
        char text[PG_TEXT_MAX];
        if (!pg_route_begin(gate->route, text)) {
            record_failure(gate, PG_FAILURE_CONFIG, text);
            fail(gate);
            return;
        }
        next_address(gate);
    } else if (gate->step == PG_GATE_RESOLVE) {
        char text[PG_TEXT_MAX];
        pg_route_cancel(gate->route);
        pg_route_blame(gate->route, "looking up the host name timed out", text);
        record_failure(gate, PG_FAILURE_LOST, text);
        next_address(gate);
    } else {
        reject_silent_address(gate);
    }
}

void pg_gate_init(struct pg_gate *gate) {
    gate->step = PG_GATE_IDLE;
    pg_link_init(&gate->second, gate->loop, gate->handles, &link_events, gate);
    timer_init(&gate->timer, gate->loop, gate->handles, on_timer, gate);
}

void pg_gate_start(struct pg_gate *gate) {
    assert(gate->step == PG_GATE_IDLE);
    gate->route->resolved = on_resolved;
    gate->route->context = gate;
    gate->patient = gate->skipped;
    gate->skipped = false;
    gate->step = PG_GATE_START;
    gate->failure = PG_FAILURE_LOST;
    gate->text[0] = '\0';
    gate->timed_out = false;
    timer_start_after(&gate->timer, 0);
}

void pg_gate_close(struct pg_gate *gate) {
    pg_gate_cancel(gate);
    timer_close(&gate->timer);
}
