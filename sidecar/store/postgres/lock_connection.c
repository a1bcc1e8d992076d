#include "store/postgres/lock_connection.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/minmax.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define CONFIG_PAUSE_NS NS_PER_S
#define OVERDUE_MIN_NS (500 * NS_PER_MS)

static bool is_connecting(const struct pg_lock_connection *connection) {
    return connection->gate.step != PG_GATE_IDLE;
}

static void schedule(struct pg_lock_connection *connection, int64_t connect_at_ns,
                     int64_t give_up_at_ns) {
    connection->connect_at_ns = connect_at_ns;
    connection->give_up_at_ns = give_up_at_ns;
    timer_start(&connection->timer, min_i64(connect_at_ns, give_up_at_ns));
}

/* After a server failure all replicas reconnect. Spread them over up to a second, depending on the
 * ttl. */
static int64_t reconnect_delay_ns(const struct pg_lock_connection *connection) {
    return backoff_spread(
        max_i64(50 * NS_PER_MS, min_i64(connection->params->setup->ttl_ns / 10, NS_PER_S)));
}

static int64_t backoff_ns(struct pg_lock_connection *connection, enum pg_failure failure) {
    int64_t pause_ns =
        backoff_fail(&connection->backoff, backoff_max_ns(connection->params->setup->ttl_ns));
    return failure == PG_FAILURE_CONFIG ? CONFIG_PAUSE_NS + pause_ns : pause_ns;
}

static void set_down(struct pg_lock_connection *connection, enum pg_failure failure,
                     const char *text) {
    connection->up = false;
    connection->refused = failure != PG_FAILURE_LOST;
    pg_copy_line(connection->text, sizeof connection->text, text);
}

static void measure_round_trip(struct pg_lock_connection *connection) {
    int64_t took_ns = clock_now().boot_ns - connection->link->sent.boot_ns;
    connection->round_trip_ns = max_i64(took_ns, (connection->round_trip_ns + took_ns) / 2);
}

static void start_gate(struct pg_lock_connection *connection) {
    size_t current = (size_t)(connection->link - connection->links);
    size_t i = connection->up ? 1 - current : current;
    connection->routes[i].preferred = connection->route->preferred;
    connection->gate.link = &connection->links[i];
    connection->gate.route = &connection->routes[i];
    pg_gate_start(&connection->gate);
}

void pg_lock_disconnect(struct pg_lock_connection *connection, enum pg_failure failure,
                        const char *text) {
    bool first = connection->backoff.failures == 0 && failure == PG_FAILURE_LOST;
    int64_t pause_ns = first ? reconnect_delay_ns(connection) : backoff_ns(connection, failure);
    set_down(connection, failure, text);
    schedule(connection, clock_now().boot_ns + pause_ns, NEVER_NS);
    store_status_connection_lost(connection->params->setup->status, connection->text);
    connection->events->lost(connection->context, failure, connection->text);
    pg_link_close(connection->link);
}

/* A pooler may end long transactions. gavel can neither read nor change its settings. */
static void add_pooler_hint(char text[PG_TEXT_MAX]) {
    if (strncmp(text, "08P01", 5) == 0 && strstr(text, "transaction timeout") != NULL) {
        size_t used = strlen(text);
        (void)snprintf(text + used, PG_TEXT_MAX - used,
                       ": the pooler ended the lock's transaction; set its "
                       "%stransaction_timeout to 0",
                       strstr(text, "idle") != NULL ? "idle_" : "");
    }
}

static void on_down(void *context, enum pg_failure failure, const char *text) {
    char full[PG_TEXT_MAX];
    pg_copy_line(full, sizeof full, text);
    add_pooler_hint(full);
    pg_lock_disconnect(context, failure, full);
}

static void on_reply(void *context, const struct pg_reply *reply) {
    struct pg_lock_connection *connection = context;
    pg_gate_cancel(&connection->gate);
    schedule(connection, NEVER_NS, NEVER_NS);
    measure_round_trip(connection);
    if (!reply->failed) {
        connection->backoff.failures = 0;
    }
    connection->events->replied(connection->context, reply);
}

static void on_notified(void *context, const char *payload) {
    const struct pg_lock_connection *connection = context;
    connection->events->notified(connection->context, payload);
}

static const struct pg_link_events link_events = {NULL, on_down, on_reply, on_notified};

static void log_connected(const struct pg_lock_connection *connection, const struct pg_peer *peer) {
    const struct log_field fields[] = {LOG_TEXT("server", peer->identity),
                                       LOG_NUMBER("backend", peer->pid)};
    char version[32];
    int number = PQserverVersion(connection->link->conn);
    (void)snprintf(version, sizeof version, "postgres %d.%d", number / 10000, number % 10000);
    store_status_connected(connection->params->setup->status, version, fields,
                           sizeof fields / sizeof fields[0]);
    if (connection->gate.refused[0] != '\0') {
        bool unique = pg_identity_is_unique(peer->refused);
        log_event(
            LOG_WARN, "store-limited", LOG_TEXT("refused", connection->gate.refused),
            LOG_TEXT("effect",
                     unique ? "none on who leads"
                            : "cannot verify the server's identity, so each new leader waits for "
                              "one ttl"));
    }
}

static void on_gate_opened(void *context, const struct pg_peer *peer) {
    struct pg_lock_connection *connection = context;
    if (connection->up) {
        char text[PG_TEXT_MAX];
        pg_route_blame(
            connection->route,
            "the server did not reply in time on this connection, but answers on a new one", text);
        store_status_connection_lost(connection->params->setup->status, text);
        pg_link_close(connection->link);
    }
    connection->up = true;
    connection->refused = false;
    connection->text[0] = '\0';
    connection->route = connection->gate.route;
    connection->link = connection->gate.link;
    connection->link->events = &link_events;
    connection->link->context = connection;
    schedule(connection, NEVER_NS, NEVER_NS);
    measure_round_trip(connection);
    log_connected(connection, peer);
    connection->events->opened(connection->context, peer);
}

static void on_gate_failed(void *context, enum pg_failure failure, const char *text) {
    struct pg_lock_connection *connection = context;
    const struct store_setup *setup = connection->params->setup;
    schedule(connection, clock_now().boot_ns + backoff_ns(connection, failure),
             connection->give_up_at_ns);
    store_status_connect_failed(setup->status, text);
    if (failure == PG_FAILURE_CONFIG && setup->on_refused != NULL) {
        (void)setup->on_refused(setup->context);
    }
    if (connection->up) {
        return; /* the reply may still come */
    }
    set_down(connection, failure, text);
    /* After a timeout, requests keep waiting until their own deadline. */
    if (!connection->gate.timed_out) {
        connection->events->failed(connection->context, failure, connection->text);
    }
}

static void on_timer(struct timer *timer) {
    struct pg_lock_connection *connection = timer->context;
    if (connection->give_up_at_ns <= clock_now().boot_ns) {
        char text[PG_TEXT_MAX];
        pg_route_blame(connection->route,
                       connection->give_up_at_ns == 0
                           ? "the connection was lost while sending"
                           : "the server did not reply in time; closed the connection",
                       text);
        pg_lock_disconnect(connection, PG_FAILURE_LOST, text);
        return;
    }
    schedule(connection, NEVER_NS, connection->give_up_at_ns);
    if (connection->up) {
        start_gate(connection);
    } else {
        connection->events->may_connect(connection->context);
    }
}

void pg_lock_init(struct pg_lock_connection *connection, struct open_handles *handles) {
    const struct store_setup *setup = connection->params->setup;
    for (size_t i = 0; i < 2; i++) {
        pg_route_init(&connection->routes[i], setup->loop, handles, setup->access.url,
                      setup->identity);
        pg_route_set_access(&connection->routes[i], &setup->access);
        pg_link_init(&connection->links[i], setup->loop, handles, &link_events, connection);
    }
    connection->link = &connection->links[0];
    connection->route = &connection->routes[0];
    connection->gate = (struct pg_gate){.params = connection->params,
                                        .route = connection->route,
                                        .link = connection->link,
                                        .loop = setup->loop,
                                        .handles = handles,
                                        .opened = on_gate_opened,
                                        .failed = on_gate_failed,
                                        .context = connection};
    pg_gate_init(&connection->gate);
    timer_init(&connection->timer, setup->loop, handles, on_timer, connection);
    connection->timer.input_first = true;
    schedule(connection, NEVER_NS, NEVER_NS);
}

bool pg_lock_ask_turn(struct pg_lock_connection *connection) {
    if (!connection->up && !is_connecting(connection) && connection->connect_at_ns == NEVER_NS) {
        start_gate(connection);
    }
    return connection->up && connection->link->state == PG_LINK_READY;
}

void pg_lock_send(struct pg_lock_connection *connection, struct pg_sql *sql, bool holds) {
    const struct pg_params *params = connection->params;
    assert(connection->up && connection->link->state == PG_LINK_READY);
    bool sent = pg_link_send(connection->link, sql->text);
    int64_t sent_ns = connection->link->sent.boot_ns;
    /* New backends burden a slow server, so its usual slowness opens none. */
    int64_t overdue_ns = max_i64(
        2 * max_i64(params->attempt_ms * NS_PER_MS, connection->round_trip_ns), OVERDUE_MIN_NS);
    schedule(connection, holds ? NEVER_NS : sent_ns + overdue_ns,
             sent ? sent_ns + params->silence_ns : 0);
    free(sql->text);
}

void pg_lock_reload(struct pg_lock_connection *connection) {
    for (size_t i = 0; i < 2; i++) {
        pg_route_set_access(&connection->routes[i], &connection->params->setup->access);
    }
    if (!connection->up || is_connecting(connection)) {
        pg_gate_cancel(&connection->gate); /* or the old server would get the new login */
        schedule(connection, clock_now().boot_ns, connection->give_up_at_ns);
    }
}

void pg_lock_why_down(const struct pg_lock_connection *connection, char text[PG_TEXT_MAX]) {
    if (connection->text[0] != '\0') {
        pg_copy_line(text, PG_TEXT_MAX, connection->text);
    } else {
        char what[PG_TEXT_MAX];
        (void)snprintf(what, sizeof what, "still connecting: waiting for the reply to %s",
                       pg_gate_awaited(&connection->gate));
        pg_route_blame(connection->gate.route, what, text);
    }
}

void pg_lock_close(struct pg_lock_connection *connection) {
    connection->up = false;
    pg_gate_close(&connection->gate);
    pg_link_close(connection->link);
    timer_close(&connection->timer);
}
