#include "store/postgres/named_connection.h"

#include "base/clock.h"
#include "base/minmax.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ADDRESS_TIMEOUT_NS (2 * NS_PER_S)

static void next_address(struct pg_named_connection *connection);

static struct pg_link *new_link(struct pg_named_connection *connection) {
    return &connection->links[connection->link == &connection->links[0]];
}

static bool may_skip(const struct pg_named_connection *connection) {
    const struct pg_route *route = &connection->route;
    return !connection->patient &&
           (route->hosts_tried < route->target.count || route->next_address < route->address_count);
}

/* For one round trip. */
static int64_t timeout_ns(const struct pg_named_connection *connection) {
    int64_t given_ns = connection->route.target.connect_timeout_ns;
    int64_t limit_ns = may_skip(connection)
                           ? ADDRESS_TIMEOUT_NS
                           : max_i64(2 * ADDRESS_TIMEOUT_NS, connection->params->connect_step_ns);
    return given_ns > 0 ? min_i64(given_ns, limit_ns) : limit_ns;
}

void pg_named_connection_cancel_opening(struct pg_named_connection *connection) {
    if (connection->opening != PG_OPEN_IDLE) {
        connection->opening = PG_OPEN_IDLE;
        pg_link_close(new_link(connection));
        pg_route_cancel(&connection->route);
        timer_stop(&connection->timer);
    }
}

void pg_named_connection_drop(struct pg_named_connection *connection) {
    if (connection->link->state == PG_LINK_BUSY && connection->params->options->synchronous) {
        pg_link_cancel(connection->link); /* it may wait for a standby, with the header locked */
    }
    pg_link_close(connection->link);
}

/* What an operator can cure comes first, and a server's word before its silence. */
static void record_failure(struct pg_named_connection *connection, enum pg_failure failure,
                           const char *text) {
    if (connection->failure == PG_FAILURE_LOST || failure == PG_FAILURE_CONFIG) {
        connection->failure = failure;
        pg_copy_line(connection->text, sizeof connection->text, text);
    }
}

static void fail(struct pg_named_connection *connection) {
    pg_named_connection_cancel_opening(connection);
    connection->events->failed(connection->context, connection->failure, connection->text);
}

static void reject_address(void *context, enum pg_failure failure, const char *why) {
    struct pg_named_connection *connection = context;
    char where[80];
    char text[2 * PG_TEXT_MAX];
    pg_route_describe(&connection->route, where, sizeof where);
    (void)snprintf(text, sizeof text, "%s: %s", where, why);
    record_failure(connection, failure, text);
    pg_link_close(new_link(connection));
    pg_route_cancel(&connection->route);
    next_address(connection);
}

static void ask_facts(void *context) {
    struct pg_named_connection *connection = context;
    struct pg_sql sql = {0};
    connection->opening = PG_OPEN_FACTS;
    timer_start_after(&connection->timer, timeout_ns(connection));
    pg_sql_step_facts(&sql, connection->asks_server);
    bool sent = pg_link_send(new_link(connection), sql.text);
    free(sql.text);
    if (!sent) {
        reject_address(connection, PG_FAILURE_LOST, "the connection was lost");
    }
}

static void succeed(struct pg_named_connection *connection, const PGresult *facts) {
    struct pg_link *link = new_link(connection);
    pg_named_connection_drop(connection);
    connection->link = link;
    link->events = &connection->events->link;
    link->context = connection->context;
    connection->peer = (struct pg_named_peer){
        .dedicated = connection->params->options->session_pooler ||
                     PQbackendPID(link->conn) == strtol(pg_value(facts, 0, "pid"), NULL, 10)};
    pg_copy_line(connection->peer.server, sizeof connection->peer.server,
                 pg_value(facts, 0, "server"));
    connection->opening = PG_OPEN_IDLE;
    connection->skipped = false;
    connection->connected_before = true;
    connection->route.preferred = connection->route.host;
    timer_stop(&connection->timer);
    connection->events->opened(connection->context);
}

static void on_facts(void *context, const struct pg_reply *reply) {
    struct pg_named_connection *connection = context;
    const PGresult *facts = pg_find_result(reply, "pid");
    bool refused = reply->failed && (reply->failure == PG_FAILURE_CONFIG ||
                                     strcmp(reply->sqlstate, "0A000") == 0); /* not supported */
    if (refused && connection->asks_server) {
        connection->asks_server = false;
        ask_facts(connection);
    } else if (reply->failed) {
        reject_address(connection, reply->failure, reply->text);
    } else if (pg_is_true(pg_value(facts, 0, "recovery"))) {
        reject_address(connection, PG_FAILURE_WRONG_SERVER,
                       "not-primary: the server is a standby in recovery and cannot hold locks");
    } else if (strcmp(pg_value(facts, 0, "read_only"), "off") != 0) {
        reject_address(connection, PG_FAILURE_WRONG_SERVER,
                       "read-only: the server accepts no writes (default_transaction_read_only)");
    } else if (PQserverVersion(new_link(connection)->conn) < PG_VERSION_MIN) {
        reject_address(connection, PG_FAILURE_CONFIG, "gavel requires PostgreSQL 14 or later");
    } else {
        succeed(connection, facts);
    }
}

static const struct pg_link_events opening_events = {ask_facts, reject_address, on_facts, NULL};

static void next_address(struct pg_named_connection *connection) {
    struct pg_link *link = new_link(connection);
    enum pg_route_next next;
    link->events = &opening_events;
    link->context = connection;
    connection->asks_server = true;
    while ((next = pg_route_next(&connection->route)) != PG_ROUTE_END) {
        enum pg_failure failure;
        char text[PG_TEXT_MAX];
        connection->opening = next == PG_ROUTE_READY ? PG_OPEN_CONNECT : PG_OPEN_RESOLVE;
        timer_start_after(&connection->timer, timeout_ns(connection));
        if (next == PG_ROUTE_RESOLVING || pg_route_open(&connection->route, link, &failure, text)) {
            return;
        }
        record_failure(connection, failure, text);
    }
    if (connection->route.error[0] != '\0') {
        record_failure(connection, PG_FAILURE_LOST, connection->route.error);
    }
    fail(connection);
}

static void on_resolved(void *context) {
    next_address(context);
}

static void start(struct pg_named_connection *connection) {
    connection->patient = connection->skipped;
    connection->skipped = false;
    connection->failure = PG_FAILURE_LOST;
    connection->text[0] = '\0';
    if (pg_route_begin(&connection->route, connection->text)) {
        next_address(connection);
    } else {
        connection->failure = PG_FAILURE_CONFIG;
        fail(connection);
    }
}

static void on_timer(struct timer *timer) {
    struct pg_named_connection *connection = timer->context;
    int64_t due_ns = new_link(connection)->step_began_ns + timeout_ns(connection);
    if (connection->opening == PG_OPEN_START) {
        start(connection);
    } else if (connection->opening == PG_OPEN_CONNECT && clock_now().boot_ns < due_ns) {
        timer_start(timer, due_ns);
    } else {
        connection->skipped = connection->skipped || may_skip(connection);
        reject_address(connection, PG_FAILURE_LOST, "connecting timed out");
    }
}

void pg_named_connection_init(struct pg_named_connection *connection,
                              struct open_handles *handles) {
    const struct store_setup *setup = connection->params->setup;
    for (size_t i = 0; i < 2; i++) {
        pg_link_init(&connection->links[i], setup->loop, handles, &opening_events, connection);
    }
    connection->link = &connection->links[0];
    pg_route_init(&connection->route, setup->loop, handles, setup->access.url, setup->identity);
    pg_route_set_access(&connection->route, &setup->access);
    connection->route.resolved = on_resolved;
    connection->route.context = connection;
    timer_init(&connection->timer, setup->loop, handles, on_timer, connection);
    connection->timer.input_first = true;
}

void pg_named_connection_open(struct pg_named_connection *connection) {
    if (connection->opening == PG_OPEN_IDLE) {
        connection->opening = PG_OPEN_START;
        timer_start_after(&connection->timer, 0);
    }
}

void pg_named_connection_reload(struct pg_named_connection *connection) {
    pg_route_set_access(&connection->route, &connection->params->setup->access);
    if (connection->opening != PG_OPEN_IDLE) { /* or the old server would get the new login */
        pg_named_connection_cancel_opening(connection);
        pg_named_connection_open(connection);
    }
}

void pg_named_connection_close(struct pg_named_connection *connection) {
    pg_named_connection_cancel_opening(connection);
    pg_link_close(connection->link);
    timer_close(&connection->timer);
}
