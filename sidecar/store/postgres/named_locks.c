#include "store/postgres/named_locks.h"

#include "base/clock.h"
#include "base/minmax.h"
#include "base/random.h"
#include "store/postgres/commit.h"
#include "store/postgres/named_reply.h"
#include "store/postgres/table.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define IDLE_NS (LOCK_LEASE_MAX_MS * NS_PER_MS) /* a session makes three steps in this time */
#define OVERDUE_MIN_NS (500 * NS_PER_MS)
#define REQUESTS 3
#define TRIAL 2 /* its index among the requests */

static const char unexpected[] = "unexpected reply about gavel_lock; was it changed by hand?";

static struct pg_named_request *first_request(struct pg_named_locks *steps) {
    for (size_t i = 0; i < REQUESTS; i++) {
        if (steps->requests[i].step != NULL) {
            return &steps->requests[i];
        }
    }
    return NULL;
}

/* --- Ending a request. The callback may submit or close. -------------------------------------- */

/* Sidecars that wait outside may be many more than the server has connections. */
static bool keeps_connection(const struct lock_step *step, const struct store_event *event) {
    enum lock_verdict verdict = step->result.verdict;
    if (event->reply.outcome != OUTCOME_YES || verdict == LOCK_STEP_EPOCH) {
        return !step->leave; /* the next step comes soon */
    }
    return !step->leave && step->session != 0 &&
           (step->confirmed > 0 || verdict != LOCK_STEP_LOOKED);
}

static void finish(struct pg_named_locks *steps, struct pg_named_request *request,
                   struct store_event *event) {
    struct lock_step *step = request->step;
    int64_t now_ns = clock_now().boot_ns;
    if (!step->listing) {
        steps->idle_until_ns = keeps_connection(step, event) ? now_ns + IDLE_NS : now_ns;
    }
    event->reply.sent = request->sent.boot_ns != 0 ? request->sent : request->call->called;
    event->reply.expires_in_ns = -1;
    request->step = NULL;
    (void)store_finish(request->call, event);
}

static void fail(struct pg_named_locks *steps, struct pg_named_request *request,
                 enum pg_failure failure, const char *text) {
    struct store_event event = {.reply = {.outcome = OUTCOME_UNSURE,
                                          .reason = pg_failure_reason(failure),
                                          .overloaded = failure == PG_FAILURE_TEMPORARY,
                                          .denied = failure == PG_FAILURE_CONFIG}};
    (void)snprintf(event.text, sizeof event.text, "%s", text);
    request->step->result.unsent = request->sent.boot_ns == 0;
    finish(steps, request, &event);
}

static void succeed(struct pg_named_locks *steps, struct pg_named_request *request,
                    const char *server) {
    struct store_event event = {.reply = {.outcome = OUTCOME_YES}};
    pg_copy_line(event.reply.server, sizeof event.reply.server, server);
    request->step->result.wakes = steps->peer.listening != 0;
    finish(steps, request, &event);
}

/* NULL: the table is missing. */
static void succeed_with_items(struct pg_named_locks *steps, struct pg_named_request *request,
                               const char *server, const struct pg_reply *reply) {
    struct lock_step *step = request->step;
    struct lock_table table = {.epoch = 0};
    if (reply != NULL && !pg_named_read_items(&table, pg_find_result(reply, "item"))) {
        fail(steps, request, PG_FAILURE_OTHER, unexpected);
    } else {
        if (step->listing) {
            step->result = (struct lock_step_result){.epoch = table.epoch, .open = table.open};
        }
        table.epoch = step->result.epoch;
        table.open = step->result.open;
        step->result.table = &table;
        succeed(steps, request, server);
    }
    lock_table_finish(&table);
}

/* --- Sending. Nothing here calls back. -------------------------------------------------------- */

static bool must_listen(const struct pg_named_locks *steps, const struct lock_step *step) {
    const struct pg_named_peer *peer = &steps->peer;
    return peer->dedicated && step->session != 0 && !step->leave &&
           step->session != peer->listening;
}

/* A session that exists writes for a survey, which is its renewal, and to listen again. */
static bool looks_first(const struct pg_named_locks *steps,
                        const struct pg_named_request *request) {
    const struct lock_step *step = request->step;
    if (step->listing || request->needs_epoch || request->looked || request->sent.boot_ns != 0 ||
        step->open || step->removal_count > 0 || step->leave) {
        return false;
    }
    return step->session == 0 ||
           (step->may_look && step->polls &&
            (step->confirmed == 0 || (!step->survey && !must_listen(steps, step))));
}

static enum pg_named_purpose next_message(const struct pg_named_locks *steps,
                                          const struct pg_named_request *request) {
    const struct pg_named_peer *peer = &steps->peer;
    if (looks_first(steps, request)) { /* it grants nothing, so the table needs no check */
        return PG_NAMED_LOOK;
    }
    if (steps->table != PG_NAMED_GOOD || request->step == &steps->trial) {
        return steps->table == PG_NAMED_MISSING && !request->step->listing ? PG_NAMED_CREATE
                                                                           : PG_NAMED_CHECK;
    }
    if (request->step->listing) {
        return PG_NAMED_LISTING;
    }
    if (request->needs_epoch) {
        return PG_NAMED_EPOCH;
    }
    return peer->dedicated && peer->prepared[0] == '\0' ? PG_NAMED_PREPARE : PG_NAMED_WORK;
}

static void format_message(struct pg_named_locks *steps, struct pg_named_request *request,
                           struct pg_sql *sql) {
    struct instant now = clock_now();
    struct pg_named_message message = {steps->params, &steps->peer, request->step,
                                       (request->call->deadline_ns - now.boot_ns) / NS_PER_MS + 1};
    uint64_t random;
    switch (steps->message) {
    case PG_NAMED_CHECK:
        pg_sql_step_check(sql, &message);
        return;
    case PG_NAMED_CREATE:
        pg_sql_create(sql, steps->params, &pg_lock_table, steps->creation);
        return;
    case PG_NAMED_PREPARE: /* a session pooler may leave us the statements of its last client */
        random_bytes(&random, sizeof random);
        (void)snprintf(steps->prefix, sizeof steps->prefix, "gavel_%016" PRIx64, random);
        pg_sql_step_prepare(sql, &message, steps->prefix);
        return;
    case PG_NAMED_LOOK:
        pg_sql_step_look(sql, &message);
        return;
    case PG_NAMED_WORK:
        request->step->may_look &= request->sent.boot_ns == 0; /* a beat shuts out the first copy */
        pg_sql_step(sql, &message, must_listen(steps, request->step));
        break;
    case PG_NAMED_EPOCH:
        pg_sql_step_epoch(sql, &message);
        break;
    case PG_NAMED_LISTING:
        pg_sql_step_listing(sql, &message);
        break;
    }
    if (request->sent.boot_ns == 0) { /* else it is sent again, and the first copy may count */
        request->sent = now;
    }
}

static void disconnect(struct pg_named_locks *steps) {
    struct pg_link *link = steps->connection.link;
    if (link->state == PG_LINK_BUSY && steps->params->options->synchronous) {
        pg_link_cancel(link); /* it may wait for a standby, with the header locked */
    }
    pg_link_close(link);
}

static void send_text(struct pg_named_locks *steps, const char *text) {
    if (!pg_link_send(steps->connection.link, text)) {
        steps->running = NULL;
        pg_link_close(steps->connection.link);
    }
}

/* With no reply by this time, the connection may be dead. */
static int64_t silent_from_ns(const struct pg_named_locks *steps, const struct lock_step *step) {
    return steps->connection.link->sent.boot_ns + max_i64(step->patience_ns, OVERDUE_MIN_NS) +
           2 * steps->round_trip_ns;
}

/* When a new connection is opened beside the busy one. */
static int64_t overdue_at_ns(struct pg_named_locks *steps) {
    const struct pg_named_request *request = first_request(steps);
    const struct pg_link *link = steps->connection.link;
    if (request == NULL || request->overdue || request->step->patience_ns == 0 ||
        link->state != PG_LINK_BUSY) {
        return NEVER_NS;
    }
    return silent_from_ns(steps, request->step);
}

static void proceed(struct pg_named_locks *steps) {
    struct pg_named_request *request = first_request(steps);
    const struct pg_link *link = steps->connection.link;
    if (steps->handles->closing) {
        return;
    }
    if (request != NULL && link->state == PG_LINK_READY) {
        struct pg_sql sql = {0};
        steps->running = request;
        steps->message = next_message(steps, request);
        format_message(steps, request, &sql);
        send_text(steps, sql.text);
        free(sql.text);
    }
    if (request != NULL && link->state == PG_LINK_DOWN) {
        pg_connection_open(&steps->connection);
    }
    timer_start(&steps->timer, request != NULL ? overdue_at_ns(steps) : steps->idle_until_ns);
}

/* --- Replies ---------------------------------------------------------------------------------- */

static void report_turn(const struct pg_named_locks *steps, uint64_t session, const char *name) {
    const struct store_setup *setup = steps->params->setup;
    if (setup->on_lock_turn != NULL && !steps->handles->closing) {
        setup->on_lock_turn(setup->context, session, name);
    }
}

static void after_check(struct pg_named_locks *steps, struct pg_named_request *request,
                        const struct pg_reply *reply) {
    const char *role = pg_value(pg_find_result(reply, "role"), 0, "role");
    char text[PG_TEXT_MAX];
    enum pg_table_state state = pg_table_check(&pg_lock_table, steps->params, role, reply, text);
    if (steps->params->setup->election_count == 0) { /* else lock_check.c does it */
        (void)pg_table_report_exposed(reply, &steps->exposed_limit);
    }
    steps->table = state == PG_TABLE_GOOD ? PG_NAMED_GOOD : PG_NAMED_UNCHECKED;
    if (state == PG_TABLE_GOOD) {
        return;
    }
    if (request->step->listing && state != PG_TABLE_UNUSABLE) {
        succeed_with_items(steps, request, steps->peer.server, NULL);
    } else if (state != PG_TABLE_MISSING) {
        fail(steps, request, PG_FAILURE_CONFIG, text);
    } else if (request->creations == PG_CREATIONS_MAX) {
        fail(steps, request, PG_FAILURE_OTHER, "created the table gavel_lock, but cannot find it");
    } else {
        steps->table = PG_NAMED_MISSING;
        steps->creation = pg_table_creation(reply);
    }
}

static void after_trial(struct pg_named_locks *steps, struct pg_named_request *request,
                        const struct pg_reply *reply) {
    const char *role = pg_value(pg_find_result(reply, "role"), 0, "role");
    struct store_event event = {.reply = {.outcome = OUTCOME_YES}};
    if (pg_table_try(&pg_lock_table, steps->params, role, reply, event.text)) {
        memcpy(event.reply.server, steps->peer.server, sizeof event.reply.server);
        finish(steps, request, &event);
    } else {
        fail(steps, request, PG_FAILURE_CONFIG, event.text);
    }
}

/* Without a session it has read all sessions, so the sidecar need not connect for a survey. */
static void after_look(struct pg_named_locks *steps, struct pg_named_request *request,
                       const struct pg_reply *reply) {
    const char *server = steps->peer.server;
    if (!pg_named_read_look(request->step, pg_find_result(reply, "item"),
                            clock_now().real_ns / NS_PER_US)) {
        request->looked = true;
    } else if (request->step->confirmed == 0) {
        succeed_with_items(steps, request, server, reply);
    } else {
        succeed(steps, request, server);
    }
}

static void after_work(struct pg_named_locks *steps, struct pg_named_request *request,
                       const struct pg_reply *reply) {
    const PGresult *verdict = pg_find_result(reply, "verdict");
    struct lock_step *step = request->step;
    if (must_listen(steps, step)) {
        steps->peer.listening = step->session;
        if (step->confirmed > 0) { /* it may have missed a turn */
            report_turn(steps, 0, NULL);
        }
    }
    if (verdict != NULL && PQntuples(verdict) == 0) {
        request->needs_epoch = true;
    } else if (!pg_named_read_verdict(step, verdict)) {
        fail(steps, request, PG_FAILURE_OTHER, unexpected);
    } else if (step->survey) {
        succeed_with_items(steps, request, pg_value(verdict, 0, "server"), reply);
    } else {
        succeed(steps, request, pg_value(verdict, 0, "server"));
    }
}

static void after_commit(struct pg_named_locks *steps, struct pg_named_request *request,
                         const struct pg_reply *reply) {
    struct pg_named_peer *peer = &steps->peer;
    const PGresult *standbys = pg_find_result(reply, "standbys");
    const PGresult *epoch = pg_find_result(reply, "epoch");
    if (standbys != NULL && !pg_is_synchronous(standbys)) {
        peer->listening = 0; /* unknown */
        fail(steps, request, PG_FAILURE_CONFIG, pg_no_standby);
    } else if (request->step == &steps->trial) {
        after_trial(steps, request, reply);
    } else if (steps->message == PG_NAMED_CHECK) {
        after_check(steps, request, reply);
    } else if (steps->message == PG_NAMED_PREPARE) {
        memcpy(peer->prepared, steps->prefix, sizeof peer->prepared);
    } else if (steps->message == PG_NAMED_LOOK) {
        after_look(steps, request, reply);
    } else if (steps->message == PG_NAMED_WORK) {
        after_work(steps, request, reply);
    } else if (steps->message == PG_NAMED_LISTING) {
        succeed_with_items(steps, request, peer->server, reply);
    } else if (pg_named_read_epoch(request->step, epoch)) {
        succeed(steps, request, pg_value(epoch, 0, "server"));
    } else {
        fail(steps, request, PG_FAILURE_OTHER, unexpected);
    }
}

/* Whether the session refuses PREPARE or LISTEN, or is shared after all. */
static bool is_limited(const struct pg_named_locks *steps, const struct pg_reply *reply) {
    return steps->peer.dedicated &&
           (strcmp(reply->sqlstate, "0A000") == 0 || strcmp(reply->sqlstate, "26000") == 0 ||
            (steps->message == PG_NAMED_PREPARE && reply->failure == PG_FAILURE_OTHER));
}

static void after_error(struct pg_named_locks *steps, struct pg_named_request *request,
                        const struct pg_reply *reply) {
    struct pg_named_peer *peer = &steps->peer;
    bool checked = steps->message != PG_NAMED_CHECK && steps->message != PG_NAMED_CREATE;
    steps->table = PG_NAMED_UNCHECKED;
    peer->listening = 0; /* unknown */
    if (reply->failure == PG_FAILURE_WRONG_SERVER || reply->failure == PG_FAILURE_LOST) {
        disconnect(steps);
    }
    if (is_limited(steps, reply)) {
        peer->dedicated = false;
        peer->prepared[0] = '\0';
    } else if (reply->failure == PG_FAILURE_CONFIG && checked && !request->refused) {
        request->refused = request->looked = true; /* the check finds the cure */
    } else {
        fail(steps, request, reply->failure, reply->text);
    }
}

static void on_reply(void *context, const struct pg_reply *reply) {
    struct pg_named_locks *steps = context;
    struct pg_named_request *request = steps->running;
    const struct pg_link *link = steps->connection.link;
    steps->running = NULL;
    pg_connection_cancel(&steps->connection);
    int64_t sent_ns =
        request != NULL && request->sent.boot_ns != 0 ? request->sent.boot_ns : link->sent.boot_ns;
    steps->round_trip_ns = max_i64(clock_now().boot_ns - sent_ns, steps->round_trip_ns / 2);
    if (PQtransactionStatus(link->conn) != PQTRANS_IDLE) { /* the error has freed the header */
        send_text(steps, "ROLLBACK");
    }
    if (request == NULL) {         /* to ROLLBACK, or for a request that has expired */
        steps->peer.listening = 0; /* unknown */
    } else if (steps->message == PG_NAMED_CREATE && pg_table_was_created(reply)) {
        steps->table = PG_NAMED_UNCHECKED;
        request->creations++;
    } else if (reply->failed) {
        after_error(steps, request, reply);
    } else if (!pg_is_committed(reply)) {
        steps->peer.listening = 0; /* unknown */
        fail(steps, request, PG_FAILURE_OTHER, pg_why_not_committed(reply));
    } else {
        after_commit(steps, request, reply);
    }
    proceed(steps);
}

/* --- The connection --------------------------------------------------------------------------- */

/* Anyone can send notifications, so a payload only ever triggers a step. */
static void on_notified(void *context, const char *payload) {
    const struct pg_named_locks *steps = context;
    char name[LOCK_NAME_MAX + 1];
    if (pg_named_read_name(payload, name)) {
        report_turn(steps, steps->peer.listening, name);
    }
}

static void ask_facts(struct pg_named_locks *steps, bool with_server) {
    struct pg_sql sql = {0};
    steps->asks_server = with_server;
    pg_sql_step_facts(&sql, with_server);
    pg_connection_query(&steps->connection, steps->connection.new_link, &sql);
}

static void on_logged_in(void *context) {
    ask_facts(context, true);
}

static void reject_address(void *context, enum pg_failure failure, const char *why) {
    struct pg_named_locks *steps = context;
    pg_connection_reject(&steps->connection, failure, why);
}

/* A message in flight on the old connection gets no reply, and is sent again. */
static void use_new_connection(struct pg_named_locks *steps, const PGresult *facts) {
    disconnect(steps);
    pg_connection_accept(&steps->connection);
    bool direct =
        PQbackendPID(steps->connection.link->conn) == strtol(pg_value(facts, 0, "pid"), NULL, 10);
    steps->peer =
        (struct pg_named_peer){.dedicated = direct || steps->params->options->session_pooler};
    pg_copy_line(steps->peer.server, sizeof steps->peer.server, pg_value(facts, 0, "server"));
    steps->connected_before = true;
    steps->running = NULL;
    steps->table = PG_NAMED_UNCHECKED;
    proceed(steps);
}

/* Accepts any primary. */
static void on_facts(void *context, const struct pg_reply *reply) {
    struct pg_named_locks *steps = context;
    const PGresult *facts = pg_find_result(reply, "pid");
    bool refused = reply->failed && (reply->failure == PG_FAILURE_CONFIG ||
                                     strcmp(reply->sqlstate, "0A000") == 0); /* not supported */
    if (refused && steps->asks_server) {
        ask_facts(steps, false);
    } else if (reply->failed) {
        reject_address(steps, reply->failure, reply->text);
    } else if (pg_is_true(pg_value(facts, 0, "recovery"))) {
        reject_address(steps, PG_FAILURE_WRONG_SERVER,
                       "not-primary: the server is a standby in recovery and cannot hold locks");
    } else if (strcmp(pg_value(facts, 0, "read_only"), "off") != 0) {
        reject_address(steps, PG_FAILURE_WRONG_SERVER,
                       "read-only: the server accepts no writes (default_transaction_read_only)");
    } else if (PQserverVersion(steps->connection.new_link->conn) < PG_VERSION_MIN) {
        reject_address(steps, PG_FAILURE_CONFIG, "gavel requires PostgreSQL 14 or later");
    } else {
        use_new_connection(steps, facts);
    }
}

static void explain_timeout(void *context, int64_t timeout_ns, char text[PG_TEXT_MAX]) {
    const struct pg_named_locks *steps = context;
    (void)timeout_ns;
    pg_route_blame_address(steps->connection.new_route, "connecting timed out", text);
}

static void on_down(void *context, enum pg_failure failure, const char *text) {
    struct pg_named_locks *steps = context;
    struct pg_named_request *request = steps->running;
    steps->running = NULL;
    if (request != NULL) {
        fail(steps, request, failure, text);
    } else if (steps->peer.listening != 0) {
        report_turn(steps, 0, NULL); /* waiters make a step, which listens again */
    }
    proceed(steps);
}

static void on_failed(void *context, enum pg_failure failure, const char *text) {
    struct pg_named_locks *steps = context;
    const struct store_setup *setup = steps->params->setup;
    char copy[PG_TEXT_MAX];
    pg_copy_line(copy, sizeof copy, text);
    if (failure == PG_FAILURE_CONFIG && setup->on_refused != NULL &&
        setup->on_refused(setup->context)) {
        failure = PG_FAILURE_OTHER; /* the files may have a new password, so waiters stay */
    }
    /* If one is still up, its reply may yet come. */
    for (size_t i = 0; i < REQUESTS && steps->connection.link->state == PG_LINK_DOWN; i++) {
        if (steps->requests[i].step != NULL) {
            fail(steps, &steps->requests[i], failure, copy);
        }
    }
    proceed(steps);
}

static struct pg_named_request *request_of(struct pg_named_locks *steps,
                                           const struct store_call *call) {
    return &steps->requests[call->kind == CALL_LOCKS ? call->step->listing : TRIAL];
}

static void expire(struct store_call *call) {
    struct pg_named_locks *steps = call->context;
    struct pg_named_request *request = request_of(steps, call);
    const struct pg_link *link = steps->connection.link;
    char text[PG_TEXT_MAX];
    if (link->state == PG_LINK_DOWN) {
        pg_route_blame(steps->connection.new_route, "still connecting to the server", text);
    } else {
        pg_route_blame(steps->connection.route, "the server did not reply in time", text);
    }
    if (steps->running == request || steps->running == NULL) {
        steps->running = NULL;
        /* Setting up a connection to a distant server takes longer than one request may. */
        if (clock_now().boot_ns >= silent_from_ns(steps, request->step)) {
            disconnect(steps);
        }
    }
    fail(steps, request, PG_FAILURE_LOST, text);
    proceed(steps);
}

static void on_timer(struct timer *timer) {
    struct pg_named_locks *steps = timer->context;
    int64_t now_ns = clock_now().boot_ns;
    if (first_request(steps) == NULL && steps->idle_until_ns <= now_ns) {
        pg_connection_cancel(&steps->connection);
        disconnect(steps);
        return;
    }
    if (overdue_at_ns(steps) <= now_ns) {
        first_request(steps)->overdue = true;
        pg_connection_open(&steps->connection);
    }
    proceed(steps);
}

void pg_named_locks_init(struct pg_named_locks *steps, const struct pg_params *params,
                         struct open_handles *handles) {
    static const struct pg_check_events check = {
        {on_logged_in, reject_address, on_facts, NULL}, explain_timeout, NULL};
    static const struct pg_link_events events = {NULL, on_down, on_reply, on_notified};
    *steps = (struct pg_named_locks){
        .params = params,
        .handles = handles,
        .connection = {.params = params,
                       .check = &check,
                       .check_context = steps,
                       .events = &events,
                       .failed = on_failed,
                       .context = steps},
    };
    pg_connection_init(&steps->connection, handles);
    timer_init(&steps->timer, params->setup->loop, handles, on_timer, steps);
    steps->timer.input_first = true;
}

void pg_named_locks_start(struct pg_named_locks *steps, struct store_call *call) {
    struct pg_named_request *request = request_of(steps, call);
    struct lock_step *step = call->step;
    assert(request->step == NULL);
    if (step == NULL) {
        steps->trial = (struct lock_step){.listing = true};
        *request = (struct pg_named_request){.call = call, .step = &steps->trial};
    } else {
        *request = (struct pg_named_request){
            .call = call, .step = step, .needs_epoch = step->epoch == 0 || step->close};
    }
    call->expire = expire;
    call->context = steps;
    proceed(steps);
}

void pg_named_locks_reload(struct pg_named_locks *steps) {
    if (pg_connection_reload(&steps->connection)) {
        pg_connection_open(&steps->connection);
    }
}

void pg_named_locks_close(struct pg_named_locks *steps) {
    for (size_t i = 0; i < REQUESTS; i++) {
        steps->requests[i].step = NULL;
    }
    steps->running = NULL;
    pg_connection_close(&steps->connection);
    timer_close(&steps->timer);
}
