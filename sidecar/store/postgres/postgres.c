#include "store/postgres/postgres.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/minmax.h"
#include "base/parse.h"
#include "base/random.h"
#include "base/text.h"
#include "store/call.h"
#include "store/postgres/connection/address_search.h"
#include "store/postgres/connection/commit.h"
#include "store/postgres/connection/crowd.h"
#include "store/postgres/election/acquire_and_probe.h"
#include "store/postgres/election/lease_connection.h"
#include "store/postgres/locks_records/batches.h"
#include "store/postgres/locks_records/named_locks.h"
#include "store/postgres/paste.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ROW_PATIENCE_NS (20 * NS_PER_MS) /* about what a new connection costs */
#define CONNECT_ROUND_TRIPS 6            /* with TLS and SCRAM */

/*
 * A request is queued in its election until the next message on the lock or second connection.
 * Reporting a reply may call back into submit or close, so no state is kept across that.
 */
struct pg_store;

/* A lease connection and its elections [first, first + count), which all lose their locks with
 * it. */
struct pg_session {
    struct pg_store *store;
    size_t first, count;
    struct pg_lease_connection connection;
    struct pg_peer peer;
    uint32_t number;                /* counts the connections, see lock_row.connection */
    struct pg_lock_message message; /* the last one */
    size_t requests;                /* its first jobs; the others are extra probes */
    struct instant sent;            /* not after it was sent */
    bool in_transaction;            /* --pg-lock transaction: a transaction is open */
    bool has_standbys;              /* replication is active */
    struct replica_counts replicas; /* as last read */
    enum { POLL_UNPREPARED, POLL_READY, POLL_REFUSED } poll;
    char statement[32]; /* the name of the prepared poll */
};

struct pg_store {
    struct store base;
    struct pg_params params;
    struct pg_election *elections;
    struct pg_session *sessions;
    size_t session_count;
    struct pg_pool pool;
    struct pg_address_search address_search;
    size_t row_election; /* of the last message about a row */
    enum pg_row_action row_action;
    struct pg_batches batches;
    struct pg_named_locks named_locks;
    struct timer timer; /* for sending; call.c watches the deadlines */
    struct pg_crowd crowd;
    struct timer wake_timer; /* for the delayed report of releases */
    bool connected_before;
    bool had_standbys; /* in any session of this process */
};

static struct pg_store *postgres_store(struct store *store) {
    return (struct pg_store *)store; /* its first member */
}

static struct pg_session *session_for(struct pg_store *store, size_t election) {
    assert(election < store->base.setup.election_count);
    return &store->sessions[store->session_count > 1 ? election : 0];
}

/* Where the pool connects to reach this session's server. */
static const struct pg_route *pool_route(const struct pg_session *session) {
    const struct pg_route *found =
        pg_address_search_result(&session->store->address_search, &session->peer);
    return found != NULL ? found : session->connection.base.route;
}

/* Replication counts as synchronous only if a standby confirmed our last write. */
static void set_failover_safety(const struct pg_store *store, const struct pg_session *session,
                                const struct pg_grant *grant, struct store_reply *reply) {
    if (grant->held && grant->synchronous) {
        reply->safety = FAILOVER_SYNCHRONOUS;
        return;
    }
    if (store->params.options->synchronous) {
        return; /* we would not lead without that confirmation */
    }
    if (session->has_standbys) {
        reply->warnings = WARNING_STORE_REPLICATED_ASYNC | WARNING_OVERLAP_POSSIBLE;
    }
    reply->safety = session->has_standbys ? FAILOVER_ASYNCHRONOUS : FAILOVER_NONE;
}

static void finish(struct pg_op *op, struct store_event *event) {
    assert(op->stage != PG_STAGE_IDLE);
    op->stage = PG_STAGE_IDLE;
    (void)store_finish(op->call, event);
}

static void send_reply(struct pg_store *store, size_t election, struct store_event event) {
    const struct pg_session *session = session_for(store, election);
    pg_copy_line(event.reply.server, sizeof event.reply.server, session->peer.identity);
    set_failover_safety(store, session, &store->elections[election].grant, &event.reply);
    event.reply.standalone = !store->had_standbys && !store->params.options->synchronous &&
                             pg_identity_is_unique(session->peer.refused);
    event.reply.warnings |= session->peer.exposed ? (uint32_t)WARNING_TABLE_EXPOSED : 0;
    event.reply.row.connection = session->number;
    if (!pg_allows_notes(&store->params, &session->peer)) {
        event.reply.row.token = 0;
    }
    bool row_follows = event.reply.held && event.reply.holder[0] == '\0';
    if (!row_follows) { /* or readers would not know the new holder for a long time */
        event.reply.poll_ns = pg_crowd_poll_ns(&store->crowd);
    }
    finish(&store->elections[election].op, &event);
}

static void send_unsure(struct pg_store *store, size_t election, enum election_reason reason,
                        const char *text) {
    struct pg_op *op = &store->elections[election].op;
    struct store_event event = {
        .reply = {
            .outcome = OUTCOME_UNSURE, .reason = reason, .sent = op->sent, .expires_in_ns = -1}};
    (void)snprintf(event.text, sizeof event.text, "%s", text);
    finish(op, &event);
}

static bool holds_any(const struct pg_session *session) {
    for (size_t i = 0; i < session->count; i++) {
        if (session->store->elections[session->first + i].grant.held) {
            return true;
        }
    }
    return false;
}

/* The next request that needs the pool, in turn after the last one served. */
static bool next_row_request(const struct pg_store *store, size_t *election) {
    size_t count = store->base.setup.election_count;
    for (size_t n = 1; n <= count; n++) {
        *election = (store->row_election + n) % count;
        if (store->elections[*election].op.stage == PG_STAGE_ROW_QUEUED) {
            return true;
        }
    }
    return false;
}

/* Sends from the loop, so that the requests of one iteration share a message. */
static void send_soon(struct pg_store *store) {
    timer_start_after(&store->timer, 0);
}

/* Small records. */

/* The lease connection to whose server the next batch goes. NULL: there is no batch. */
static struct pg_session *session_for_batch(struct pg_store *store) {
    const struct store_call *call = store_call_first(&store->batches.queue);
    return call != NULL ? session_for(store, call->request.election) : NULL;
}

static void send_batch(struct pg_store *store) {
    pg_batches_prepare(&store->batches);
    if (store->base.handles.closing) {
        return;
    }
    struct pg_session *session = session_for_batch(store);
    if (session != NULL) {
        (void)pg_lease_acquire(&session->connection); /* connects */
    }
    bool ready = session != NULL && session->connection.up;
    if (pg_pool_acquire(&store->pool, PG_CLIENT_RECORDS, ready ? pool_route(session) : NULL)) {
        assert(ready);
        pg_batches_send(&store->batches, &session->peer, session->connection.round_trip_ns);
    }
}

/* Losing a lease connection. */

/* Sends LOST to every election that held its lock on this connection. */
static void publish_lost(struct pg_session *session, const char *text) {
    struct pg_store *store = session->store;
    for (size_t i = session->first; i < session->first + session->count; i++) {
        struct store_event event = {.type = STORE_LOST, .election = i};
        if (!store->elections[i].grant.held || store->base.handles.closing) {
            continue;
        }
        store->elections[i].grant.held = false;
        event.reply.outcome = OUTCOME_NO;
        event.reply.reason = REASON_STORE_UNREACHABLE;
        event.reply.terminated = pg_lease_was_terminated(&session->connection);
        event.reply.sent = clock_now();
        event.reply.expires_in_ns = -1;
        (void)snprintf(event.text, sizeof event.text, "%s", text);
        store->base.setup.on_event(store->base.setup.context, &event);
    }
}

static void fail_requests(struct pg_session *session, enum pg_failure failure, const char *text,
                          bool queued) {
    struct pg_store *store = session->store;
    enum election_reason reason = pg_failure_reason(failure);
    for (size_t i = session->first; i < session->first + session->count; i++) {
        enum pg_stage stage = store->elections[i].op.stage;
        if (stage != PG_STAGE_IDLE && (queued || stage != PG_STAGE_LOCK_QUEUED) &&
            !store->base.handles.closing) {
            send_unsure(store, i, reason, text);
        }
    }
    if (queued && session_for_batch(store) == session) {
        pg_batches_fail_all(&store->batches, failure, text);
    }
}

/* The second connection may have shared the fate of the first, and the check of a new session needs
 * its place on the server. */
static void close_pool(struct pg_store *store) {
    pg_address_search_reset(&store->address_search);
    if (store->session_count == 1) {
        pg_pool_close_unused(&store->pool);
    }
}

/* Reporting a reply may call back into the store. */
static void apply_decision(struct pg_store *store, size_t election, struct pg_decision decision) {
    switch (decision.next) {
    case PG_NEXT_WAIT:
        break;
    case PG_NEXT_REPLY:
        send_reply(store, election, decision.event);
        break;
    case PG_NEXT_UNSURE:
        send_unsure(store, election, decision.reason, decision.text);
        break;
    case PG_NEXT_DISCONNECT:
        pg_lease_disconnect(&session_for(store, election)->connection, PG_FAILURE_OTHER,
                            decision.text);
        break;
    }
}

/* Sending messages. */

/* A renewal that becomes due while this message is in flight has no time for one of its own. */
static void add_extra_probes(struct pg_session *session) {
    const struct pg_store *store = session->store;
    struct pg_lock_message *message = &session->message;
    if (pg_renewals_need_row(&store->params) ||
        !pg_is_slow(&store->params, session->connection.round_trip_ns)) {
        return;
    }
    size_t request = 0; /* they are in the order of the elections */
    for (size_t i = session->first; i < session->first + session->count; i++) {
        const struct pg_election *election = &store->elections[i];
        if (request < session->requests && message->jobs[request].election == i) {
            request++;
        } else if (election->grant.held) {
            message->depth = PG_DEPTH_FULL;
            message->jobs[message->count++] = (struct pg_lock_job){
                .name = &election->name, .action = PG_PROBE, .held = true, .election = i};
        }
    }
}

/* Collects the queued requests into one message. */
static void collect_jobs(struct pg_session *session, struct instant now) {
    struct pg_store *store = session->store;
    struct pg_lock_message *message = &session->message;
    bool may_poll = session->poll != POLL_REFUSED && !session->in_transaction;
    message->count = 0;
    message->watch = false;
    message->depth = may_poll ? PG_DEPTH_KEY : PG_DEPTH_FULL;
    for (size_t i = session->first; i < session->first + session->count; i++) {
        struct pg_election *election = &store->elections[i];
        if (pg_request_needs_lease_connection(&election->op)) {
            election->op.request.watch &= pg_allows_notes(&store->params, &session->peer);
            message->watch |= election->op.request.watch;
            enum pg_depth depth =
                pg_poll_depth(&election->cache, &store->params, &election->op.request, now.boot_ns);
            message->depth = depth > message->depth ? depth : message->depth;
            message->jobs[message->count] = pg_request_send_lock(election, now);
            message->jobs[message->count++].election = i;
        }
    }
    session->requests = message->count;
    session->sent = now;
    add_extra_probes(session);
    for (size_t i = 0; message->depth == PG_DEPTH_FULL && i < message->count; i++) {
        pg_poll_forget(&store->elections[message->jobs[i].election].cache);
    }
    unsigned char nonce[NONCE_BYTES];
    random_bytes(nonce, sizeof nonce);
    format_hex(nonce, NONCE_BYTES, message->nonce);
}

/* When the queued requests are sent. On a slow connection they wait for the renewals, which are due
 * within a third of the ttl, so that one message serves all. */
static int64_t send_due_ns(const struct pg_session *session) {
    const struct pg_store *store = session->store;
    bool queued = false;
    bool releases = false;
    bool renewal_follows = false;
    int64_t oldest_ns = NEVER_NS;
    for (size_t i = session->first; i < session->first + session->count; i++) {
        const struct pg_election *election = &store->elections[i];
        if (pg_request_needs_lease_connection(&election->op)) {
            queued = true;
            releases = releases || election->op.request.op == OP_RELEASE;
        } else if (election->grant.held && election->op.stage == PG_STAGE_IDLE) {
            renewal_follows = true;
        }
        if (election->grant.held) {
            oldest_ns = min_i64(oldest_ns, election->checked_ns);
        }
    }
    if (!queued) {
        return NEVER_NS;
    }
    bool waits = renewal_follows && !releases &&
                 pg_is_slow(&store->params, session->connection.round_trip_ns);
    return waits ? oldest_ns + store->base.setup.ttl_ns / 3 : 0;
}

/* Sends the queued requests, or starts connecting. Returns the time until which it holds them back,
 * or NEVER_NS. */
static int64_t send_locks(struct pg_session *session) {
    const struct pg_params *params = &session->store->params;
    const struct pg_lock_message *message = &session->message;
    int64_t due_ns = send_due_ns(session);
    if (due_ns == NEVER_NS || !pg_lease_acquire(&session->connection)) {
        return NEVER_NS;
    }
    struct instant now = clock_now();
    if (now.boot_ns < due_ns) {
        return due_ns;
    }
    struct pg_sql sql = {0};
    const struct pg_crowd *crowd = &session->store->crowd;
    collect_jobs(session, now);
    pg_sql_add(&sql, PG_WATCHABLE "%s", crowd->tag);
    if (message->depth == PG_DEPTH_FULL) {
        pg_crowd_add_count(crowd, &sql, &session->peer, message->depth);
        pg_sql_locks(&sql, params, &session->peer, message, session->in_transaction);
    } else {
        if (session->poll == POLL_UNPREPARED) {
            /* A pooler's session may still have the statement of its last client. */
            (void)snprintf(session->statement, sizeof session->statement, "gavel_poll_%.8s",
                           message->nonce);
            pg_sql_prepare_poll(&sql, params, &session->peer, session->statement,
                                &message->jobs[0].name->key);
        }
        pg_crowd_add_count(crowd, &sql, &session->peer, message->depth);
        pg_sql_poll(&sql, params, &session->peer, message, session->statement);
    }
    pg_lease_send(&session->connection, &sql, holds_any(session));
    return NEVER_NS;
}

static void send_row(struct pg_store *store) {
    size_t i = 0;
    bool queued = !store->base.handles.closing && next_row_request(store, &i);
    const struct pg_session *session = session_for(store, i);
    if (!pg_pool_acquire(&store->pool, PG_CLIENT_ROWS, queued ? pool_route(session) : NULL)) {
        return;
    }
    struct pg_election *election = &store->elections[i];
    struct pg_sql sql = {0};
    struct pg_row_job job =
        pg_request_send_row(election, clock_now(), session->connection.round_trip_ns);
    store_call_set_deadline(election->op.call, election->op.deadline_ns);
    job.peer = &session->peer;
    store->row_election = i;
    store->row_action = election->op.row_action;
    pg_sql_row(&sql, &store->params, store->row_action, &job);
    pg_pool_send(&store->pool, PG_CLIENT_ROWS, &sql, 0);
}

/* After a reply: sends what it has queued. */
static void continue_work(struct pg_store *store) {
    if (store->base.handles.closing) {
        return;
    }
    send_row(store);
    send_batch(store);
    int64_t due_ns = NEVER_NS;
    for (size_t i = 0; i < store->session_count && !store->base.handles.closing; i++) {
        due_ns = min_i64(due_ns, send_locks(&store->sessions[i]));
    }
    if (due_ns < store->timer.due_ns) {
        timer_start(&store->timer, due_ns);
    }
}

/* Events of the pool. */

static void on_changed(void *context) {
    continue_work(context);
}

/* After a cutover, new connections lead to another server, where our locks exclude nobody. */
static void on_read_only(void *context) {
    struct pg_store *store = context;
    for (size_t i = 0; i < store->session_count && !store->base.handles.closing; i++) {
        struct pg_lease_connection *connection = &store->sessions[i].connection;
        if (connection->up) {
            pg_lease_disconnect(connection, PG_FAILURE_WRONG_SERVER, PG_READ_ONLY);
        }
    }
}

static void on_route_failed(void *context, const struct pg_route *route) {
    struct pg_store *store = context;
    for (size_t i = 0; i < store->session_count; i++) {
        const struct pg_session *session = &store->sessions[i];
        if (session->connection.up && pool_route(session) == route) {
            pg_address_search_start(&store->address_search, &session->peer, route);
            return;
        }
    }
}

static void on_row_reply(void *context, const struct pg_reply *reply) {
    struct pg_store *store = context;
    size_t i = store->row_election;
    apply_decision(store, i,
                   pg_request_row_replied(&store->elections[i], store->row_action, reply));
}

/* Treats the request's message about its row as failed, whether it was sent or not. */
static void fail_row(struct pg_store *store, size_t i, const struct pg_reply *reply) {
    struct pg_election *election = &store->elections[i];
    election->op.stage = PG_STAGE_ROW_SENT;
    apply_decision(store, i, pg_request_row_replied(election, election->op.row_action, reply));
}

static void on_rows_unreachable(void *context, const struct pg_reply *reply) {
    struct pg_store *store = context;
    for (size_t i = 0; i < store->base.setup.election_count && !store->base.handles.closing; i++) {
        if (store->elections[i].op.stage == PG_STAGE_ROW_QUEUED) {
            fail_row(store, i, reply);
        }
    }
}

/* Events of a lease connection. */

static void on_lost(void *context, enum pg_failure failure, const char *text) {
    struct pg_session *session = context;
    if (failure == PG_FAILURE_LOST && holds_any(session)) {
        pg_lease_hurry(&session->connection); /* for a comeback */
    }
    publish_lost(session, text);
    close_pool(session->store);
    fail_requests(session, failure, text, false);
    continue_work(session->store);
}

/* What the lock function returned for job `i`: "t", "f", or "null"; "" if there is no result. */
static const char *find_returned(const PGresult *result, const char *column, size_t i) {
    char number[24];
    (void)snprintf(number, sizeof number, "%zu", i);
    for (int row = 0; result != NULL && row < PQntuples(result); row++) {
        if (strcmp(pg_value(result, row, column), number) == 0) {
            const char *returned = pg_value(result, row, "yes");
            return returned[0] != '\0' ? returned : "null";
        }
    }
    return "";
}

static const char *returned_by(const struct pg_reply *reply, enum pg_lock_action action, size_t i) {
    if (action == PG_TRY) {
        return find_returned(pg_find_result(reply, "tried"), "tried", i);
    }
    return action == PG_UNLOCK ? find_returned(pg_find_result(reply, "unlocked"), "unlocked", i)
                               : "";
}

/* Checks that session and server are still the same. NULL: they are. */
static const char *check_session(struct pg_session *session, const PGresult *fact) {
    bool fixed = !session->store->params.options->transaction;
    for (size_t i = 0; i < session->message.count; i++) {
        enum pg_lock_action action = session->message.jobs[i].action;
        fixed = fixed || action == PG_PROBE;
    }
    if (fact == NULL || PQntuples(fact) != 1 ||
        strcmp(pg_value(fact, 0, "fact"), session->message.nonce) != 0) {
        return "unexpected reply: it does not match the request";
    }
    const char *backend = pg_value(fact, 0, "backend");
    const char *identity = pg_value(fact, 0, "identity");
    if (!fixed) {
        if (strcmp(identity, session->peer.identity) != 0) { /* the pooler has a new server */
            pg_poll_forget(&session->store->elections[session->first].cache);
        }
        pg_copy_line(session->peer.backend, sizeof session->peer.backend, backend);
        pg_copy_line(session->peer.identity, sizeof session->peer.identity, identity);
        session->peer.pid = (int)strtol(backend, NULL, 10);
    }
    if (pg_is_true(pg_value(fact, 0, "recovery"))) {
        return "not-primary: the server is a standby in recovery";
    }
    if (strcmp(pg_value(fact, 0, "read_only"), "on") == 0) {
        return PG_READ_ONLY;
    }
    if (strcmp(backend, session->peer.backend) != 0) {
        return "pooler-detected: the connection moved to another backend";
    }
    if (strcmp(identity, session->peer.identity) != 0) {
        return "the server was promoted or replaced";
    }
    const char *standbys = pg_value(fact, 0, "standbys");
    session->has_standbys = strcmp(standbys, "0") != 0;
    session->replicas = (struct replica_counts){.connected = 0};
    if (strcmp(standbys, "-") != 0) {
        session->replicas.connected = (unsigned)strtoul(standbys, NULL, 10);
        session->replicas.required = session->store->params.options->synchronous ? 1 : 0;
    }
    session->store->had_standbys |= session->has_standbys;
    return NULL;
}

static void handle_error(struct pg_session *session, const struct pg_reply *reply) {
    const struct pg_lock_job *jobs = session->message.jobs;
    for (size_t i = 0; i < session->requests && !session->store->base.handles.closing; i++) {
        struct pg_election *election = &session->store->elections[jobs[i].election];
        const char *returned = returned_by(reply, jobs[i].action, i);
        apply_decision(session->store, jobs[i].election,
                       pg_request_lock_failed(election, &jobs[i], returned, reply));
    }
    /* Reconnecting lets session_check.c find a way around a feature that is refused now. */
    bool refused = reply->failure != PG_FAILURE_TEMPORARY && !holds_any(session);
    if (session->connection.up && (refused || session->store->params.options->transaction)) {
        pg_lease_disconnect(&session->connection, reply->failure, reply->text);
    }
}

static void handle_full_check(struct pg_session *session, const struct pg_reply *reply) {
    struct pg_store *store = session->store;
    const struct pg_lock_job *jobs = session->message.jobs;
    const PGresult *keys = pg_find_result(reply, "key");
    size_t count = session->message.count;
    if ((size_t)PQntuples(keys) != count) {
        pg_lease_disconnect(&session->connection, PG_FAILURE_WRONG_SERVER,
                            "unexpected reply: not one row per key");
    }
    for (size_t row = 0; session->connection.up && row < count; row++) {
        size_t i = strtoul(pg_value(keys, (int)row, "key"), NULL, 10);
        if (i < session->requests) {
            struct pg_election *election = &store->elections[jobs[i].election];
            const char *returned = returned_by(reply, jobs[i].action, i);
            apply_decision(store, jobs[i].election,
                           pg_request_lock_replied(election, &jobs[i], returned, keys, (int)row));
        } else if (i < count) {
            struct pg_election *election = &store->elections[jobs[i].election];
            apply_decision(store, jobs[i].election,
                           pg_request_extra_probe_replied(election, session->sent, keys, (int)row));
        }
    }
}

/* A failed poll is followed by a full check. If that fails too, it reports the error. */
static void handle_poll(struct pg_session *session, const struct pg_reply *reply) {
    struct pg_store *store = session->store;
    const struct pg_lock_message *message = &session->message;
    if (reply->failed && reply->failure != PG_FAILURE_TEMPORARY) {
        session->poll = POLL_REFUSED;
        log_event(LOG_WARN, "store-limited", LOG_TEXT("refused", reply->text),
                  LOG_TEXT("effect", "each poll on this connection reads pg_locks"));
    } else if (reply->count > 0) { /* PREPARE comes first, and an error does not undo it */
        session->poll = POLL_READY;
    }
    for (size_t i = 0; session->connection.up && i < message->count; i++) {
        size_t election = message->jobs[i].election;
        apply_decision(store, election,
                       pg_request_polled(&store->elections[election], message->depth, reply, i));
    }
}

/* On a slow link, a holder has no time to open the second connection, or to wait for it. */
static void adapt_pool(const struct pg_session *session) {
    struct pg_store *store = session->store;
    int64_t round_trip_ns = session->connection.round_trip_ns;
    store->pool.round_trip_ns = round_trip_ns;
    if (CONNECT_ROUND_TRIPS * round_trip_ns <= store->base.setup.ttl_ns / 4 ||
        !holds_any(session)) {
        return;
    }
    pg_pool_keep(&store->pool, store->base.setup.ttl_ns);
    if (pg_renewals_need_row(&store->params) && pg_is_slow(&store->params, round_trip_ns)) {
        pg_pool_reserve(&store->pool, store->base.setup.ttl_ns);
    }
}

static void on_reply(void *context, const struct pg_reply *reply) {
    struct pg_session *session = context;
    struct pg_store *store = session->store;
    struct pg_lease_connection *connection = &session->connection;
    const char *problem = NULL;
    if (!reply->failed && session->message.depth >= PG_DEPTH_SERVER) {
        problem = check_session(session, pg_find_result(reply, "fact"));
    }
    session->in_transaction = PQtransactionStatus(connection->base.link->conn) == PQTRANS_INTRANS;
    pg_crowd_read(&store->crowd, reply);
    if (problem != NULL) {
        pg_lease_disconnect(connection, PG_FAILURE_WRONG_SERVER, problem);
    } else if (session->message.depth != PG_DEPTH_FULL) {
        handle_poll(session, reply);
    } else if (reply->failed) {
        handle_error(session, reply);
    } else {
        handle_full_check(session, reply);
    }
    adapt_pool(session);
    continue_work(store);
    /* A handover writes the row twice, and by then the server may have no connection left. */
    if (connection->up && !store->base.handles.closing && pg_crowd_is_small(&store->crowd)) {
        pg_pool_hold(&store->pool, pool_route(session));
    }
}

static void report_release(struct pg_store *store, size_t i) {
    struct pg_election *election = &store->elections[i];
    struct store_event event = {
        .type = STORE_WAKE, .election = i, .clean = election->released_clean};
    election->released = false;
    store->base.setup.on_event(store->base.setup.context, &event);
}

static void on_wake_timer(struct timer *timer) {
    struct pg_store *store = timer->context;
    for (size_t i = 0; i < store->base.setup.election_count && !store->base.handles.closing; i++) {
        if (store->elections[i].released) {
            report_release(store, i);
        }
    }
}

/* If a whole crowd answered at once, the winner's token would have to wait for all of them. */
static void on_released(struct pg_store *store, size_t i, bool clean) {
    struct pg_election *election = &store->elections[i];
    int64_t delay_max_ns = pg_crowd_delay_max_ns(&store->crowd, store->base.setup.ttl_ns);
    if (clean && delay_max_ns > 0) {
        pg_poll_expect_successor(&election->cache, clock_now().boot_ns);
    } else {
        pg_poll_forget(&election->cache);
    }
    election->released = true;
    election->released_clean = clean;
    if (delay_max_ns == 0) {
        report_release(store, i);
    } else if (store->wake_timer.due_ns == NEVER_NS) {
        timer_start_after(&store->wake_timer, backoff_spread(delay_max_ns));
    }
}

/* Anyone can send notifications, so a payload only ever triggers a query. */
static void on_notified(void *context, const char *payload) {
    const struct pg_session *session = context;
    struct pg_store *store = session->store;
    size_t named = strcspn(payload, " ");
    const char *what = payload + named;
    for (size_t i = session->first; i < session->first + session->count; i++) {
        const char *key = store->elections[i].name.key.text;
        if (strlen(key) != named || strncmp(key, payload, named) != 0) {
            continue;
        }
        if (strcmp(what, " leaving") == 0 && !store->elections[i].grant.held) {
            struct pg_sql plan = {0};
            struct pg_row_job job = {.name = &store->elections[i].name, .peer = &session->peer};
            pg_sql_plan_mint(&plan, &store->params, &job);
            pg_pool_warm_up(&store->pool, pool_route(session), &plan);
        } else if (strcmp(what, " clean") == 0 || what[0] == '\0') {
            on_released(store, i, what[0] != '\0');
        }
        return;
    }
}

static void on_opened(void *context, const struct pg_peer *peer) {
    struct pg_session *session = context;
    struct pg_store *store = session->store;
    session->peer = *peer;
    session->number++;
    session->in_transaction = false;
    session->poll = store->params.options->transaction ? POLL_READY : POLL_UNPREPARED;
    if (peer->no_table) {
        session->poll = POLL_REFUSED;
    }
    for (size_t i = session->first; i < session->first + session->count; i++) {
        struct pg_election *election = &store->elections[i];
        assert(!election->grant.held);
        pg_poll_forget(&election->cache);
        if (election->op.stage == PG_STAGE_LOCK_SENT) { /* on a connection that went silent */
            election->op.stage = PG_STAGE_LOCK_QUEUED;
        }
    }
    store->crowd.candidates = 0; /* this server may refuse to count them */
    store->connected_before = true;
    close_pool(store);
    adapt_pool(session);
    continue_work(store);
}

static void on_failed(void *context, enum pg_failure failure, const char *text) {
    fail_requests(context, failure, text, true);
}

static void on_may_connect(void *context) {
    const struct pg_session *session = context;
    continue_work(session->store);
}

static const struct pg_lease_events lock_events = {on_opened, on_failed,   on_lost,
                                                   on_reply,  on_notified, on_may_connect};

/* Timeouts. */

/* The most specific reason for a timeout. */
static void explain_timeout(const struct pg_session *session, bool waits_for_pool, bool writes,
                            char text[PG_TEXT_MAX]) {
    if (!session->connection.up) {
        pg_lease_why_down(&session->connection, text);
    } else if (waits_for_pool) {
        pg_route_blame(session->connection.base.route, pg_pool_why_waiting(&session->store->pool),
                       text);
    } else {
        pg_route_blame(session->connection.base.route, "the server did not reply in time", text);
        text_append(text, PG_TEXT_MAX, "%s", writes ? PG_LATE_WRITE_HINT : "");
    }
}

static void expire_request(struct store_call *call) {
    struct pg_store *store = postgres_store(call->store);
    size_t i = call->request.election;
    const struct pg_op *op = &store->elections[i].op;
    const struct pg_session *session = session_for(store, i);
    bool in_row = op->stage == PG_STAGE_ROW_QUEUED || op->stage == PG_STAGE_ROW_SENT;
    char text[PG_TEXT_MAX];
    explain_timeout(session, op->stage == PG_STAGE_ROW_QUEUED,
                    in_row && op->row_action != PG_ROW_READ, text);
    if (in_row && op->row_action == PG_ROW_MARK) {
        pg_request_mark_failed(&store->elections[i], text);
    }
    if (in_row && op->row_action == PG_ROW_NOTIFY) {
        /* The lock is already released, so report success. */
        fail_row(store, i, &(struct pg_reply){.failed = true});
    } else if (op->failing) {
        send_unsure(store, i, REASON_STORE_REFUSED, op->text);
    } else {
        send_unsure(store, i,
                    session->connection.refused ? REASON_STORE_REFUSED : REASON_STORE_UNREACHABLE,
                    text);
    }
    send_soon(store);
}

static void expire_batch(struct store_call *call) {
    struct pg_store *store = postgres_store(call->store);
    const struct pg_session *session = session_for(store, call->request.election);
    char text[PG_TEXT_MAX];
    explain_timeout(session, call != store->batches.running, true, text);
    pg_batches_fail(&store->batches, call,
                    session->connection.refused ? PG_FAILURE_OTHER : PG_FAILURE_LOST, text);
    send_soon(store);
}

static void on_timer(struct timer *timer) {
    continue_work(timer->context);
}

/* The store interface. */

static void start_request(struct pg_election *election, struct store_call *call) {
    assert(election->op.stage == PG_STAGE_IDLE); /* one request at a time, see store.h */
    election->op = (struct pg_op){.call = call,
                                  .request = call->request,
                                  .called = call->called,
                                  .deadline_ns = call->deadline_ns};
    call->expire = expire_request;
    pg_request_begin(election);
}

static void postgres_start(struct store *base, struct store_call *call) {
    struct pg_store *store = postgres_store(base);
    if (call->kind == CALL_LEASE) {
        start_request(&store->elections[call->request.election], call);
        send_soon(store);
    } else if (call->kind == CALL_RECORDS && call->batch->trial != TRIAL_LOCKS) {
        call->expire = expire_batch;
        store_call_enqueue(call, &store->batches.queue);
        send_soon(store);
    } else { /* named locks, and so their trial, also work where session_check.c refuses elections
              */
        pg_named_locks_start(&store->named_locks, call);
    }
}

/* A refusal may be that of the login, so it does not show that the store is up. */
static void postgres_report(struct store_call *call, struct store_event *event) {
    struct pg_store *store = postgres_store(call->store);
    size_t election = call->request.election;
    if (call->kind == CALL_LEASE && session_for(store, election)->connection.up) {
        event->replicas = session_for(store, election)->replicas;
    }
    if (event->reply.outcome != OUTCOME_UNSURE || event->reply.reason != REASON_STORE_REFUSED) {
        store_status_reply(store->base.setup.status, store_call_about(call), event);
    } else if (call->kind == CALL_LEASE) {
        store_status_problem(store->base.setup.status, election,
                             session_for(store, election)->connection.up, event->text);
    }
}

static void postgres_lock_space(const struct store *base, size_t election, char *text,
                                size_t size) {
    const struct pg_store *store = (const struct pg_store *)base;
    const struct pg_session *session = &store->sessions[store->session_count > 1 ? election : 0];
    if (size == 0) {
        return;
    }
    text[0] = '\0';
    size_t cluster = strcspn(session->peer.identity, "/");
    if (cluster > 0 && session->peer.identity[0] != '-') {
        (void)snprintf(text, size, "%.*s/%s/%s@%s", (int)cluster, session->peer.identity,
                       session->peer.database, store->elections[election].name.key.text,
                       pg_schema(&store->params));
    }
}

static void postgres_free(struct store *base) {
    struct pg_store *store = postgres_store(base);
    for (size_t i = 0; i < store->session_count; i++) {
        free(store->sessions[i].message.jobs);
    }
    pg_params_finish(&store->params);
    free(store->sessions);
    free(store->elections);
    free(store);
}

static void postgres_close(struct store *base) {
    struct pg_store *store = postgres_store(base);
    for (size_t i = 0; i < store->session_count; i++) {
        pg_lease_close(&store->sessions[i].connection);
    }
    pg_pool_close(&store->pool);
    pg_connection_close(&store->address_search.connection);
    pg_named_locks_close(&store->named_locks);
    timer_close(&store->timer);
    timer_close(&store->wake_timer);
}

static void session_init(struct pg_session *session, struct pg_store *store, size_t first,
                         size_t count) {
    session->store = store;
    session->first = first;
    session->count = count;
    session->message.jobs = memory_zeroed(count, sizeof *session->message.jobs);
    session->connection.params = &store->params;
    session->connection.events = &lock_events;
    session->connection.context = session;
    pg_lease_init(&session->connection, &store->base.handles);
}

static void pool_init(struct pg_store *store) {
    store->pool = (struct pg_pool){.params = &store->params,
                                   .changed = on_changed,
                                   .read_only = on_read_only,
                                   .route_failed = on_route_failed,
                                   .context = store};
    store->pool.clients[PG_CLIENT_ROWS] = (struct pg_pool_client){
        .replied = on_row_reply,
        .unreachable = on_rows_unreachable,
        .context = store,
        .patience_ns = ROW_PATIENCE_NS,
        .keep_ns = pg_renewals_need_row(&store->params) ? store->base.setup.ttl_ns : 0,
    };
    pg_pool_init(&store->pool, &store->base.handles);
    pg_address_search_init(&store->address_search, &store->params, &store->base.handles);
    pg_batches_init(&store->batches, &store->pool);
}

static struct store *postgres_open(const struct store_setup *setup, struct error *error) {
    struct store_url parsed;
    if (!pg_url_parse(setup->access.url, &parsed, error)) {
        return NULL;
    }
    struct pg_store *store = memory_zeroed(1, sizeof *store);
    store_init(&store->base, &postgres_store_type, setup);
    pg_params_init(&store->params, &store->base.setup);
    store->elections = memory_zeroed(setup->election_count, sizeof *store->elections);
    for (size_t i = 0; i < setup->election_count; i++) {
        store->elections[i].params = &store->params;
        store->elections[i].name = (struct pg_name){
            .key = pg_key_make(&store->params.options->key, setup->namespace_, setup->elections[i]),
            .namespace_ = setup->namespace_,
            .name = setup->elections[i]};
    }
    bool each = store->params.options->transaction && setup->election_count > 1;
    store->session_count = each ? setup->election_count : 1;
    store->sessions = memory_zeroed(store->session_count, sizeof *store->sessions);
    for (size_t i = 0; i < store->session_count; i++) {
        session_init(&store->sessions[i], store, each ? i : 0, each ? 1 : setup->election_count);
    }
    pool_init(store);
    pg_named_locks_init(&store->named_locks, &store->params, &store->base.handles);
    char names[256];
    pg_url_environment(names, sizeof names);
    if (names[0] != '\0') {
        log_event(LOG_INFO, "store-environment", LOG_TEXT("variables", names));
    }
    timer_init(&store->timer, setup->loop, &store->base.handles, on_timer, store);
    store->timer.input_first = true;
    pg_crowd_init(&store->crowd, &store->params);
    timer_init(&store->wake_timer, setup->loop, &store->base.handles, on_wake_timer, store);
    return &store->base;
}

static const struct option *postgres_check(const struct store_setup *setup, struct error *error) {
    const struct pg_options *options = setup->settings;
    if (options->key.form == PG_KEY_HASH || setup->election_count <= 1) {
        return NULL;
    }
    error_set(error,
              "is a single key, but there are several elections; omit it, or run one sidecar "
              "per election");
    return pg_option_key;
}

static void postgres_show_key(const char *namespace_, const char *election, char *text,
                              size_t size) {
    (void)snprintf(text, size, "%s", pg_key_make(NULL, namespace_, election).text);
}

static bool postgres_reload(struct store *base, const struct store_access *access,
                            struct error *error) {
    struct pg_store *store = postgres_store(base);
    struct store_url parsed;
    if (!pg_url_parse(access->url, &parsed, error)) {
        return false;
    }
    if (!pg_url_same_database(store->base.setup.access.url, access->url)) {
        error_set(
            error,
            "names another database, which has other leases and locks; restart gavel to use it");
        return false;
    }
    /* It may lead to another cluster, with other locks, while this replica still leads. */
    bool connected = store->connected_before || store->named_locks.connected_before;
    if (connected && !pg_url_same_host(store->base.setup.access.url, access->url)) {
        error_set(
            error,
            "names another host or port, which may have other leases and locks; restart gavel to "
            "use it");
        return false;
    }
    store->base.setup.access = *access;
    (void)pg_connection_reload(&store->address_search.connection);
    pg_named_locks_reload(&store->named_locks);
    for (size_t i = 0; i < store->session_count && store->base.setup.election_count > 0; i++) {
        pg_lease_reload(&store->sessions[i].connection);
    }
    return true;
}

static const struct store_ops ops = {
    .start = postgres_start,
    .report = postgres_report,
    .reload = postgres_reload,
    .lock_space = postgres_lock_space,
    .close = postgres_close,
    .free = postgres_free,
};

const struct store_type postgres_store_type = {
    .kind = "postgres",
    .url_form = "postgres://USER@HOST:PORT/DATABASE",
    .poll_ns = PG_POLL_NS,
    .batches = true,
    .session_lock = true,
    .on_exit = STORE_EXIT_WAITS,
    .no_tls =
        "does not apply to PostgreSQL; use sslmode, sslrootcert, sslcert and sslkey in the URL",
    .user_alone = true,
    .options = pg_option_list,
    .option_count = PG_OPTION_COUNT,
    .settings_size = sizeof(struct pg_options),
    .check = postgres_check,
    .show_key = postgres_show_key,
    .from_paste = pg_from_paste,
    .claims = pg_url_claims,
    .parse = pg_url_parse,
    .open = postgres_open,
    .identity_cure = "grant the role EXECUTE on pg_postmaster_start_time()",
    .scope_option = "--pg-schema",
    .replicas_option = "--pg-synchronous",
    .overlap_cure = "make the replication synchronous, and then set --pg-synchronous",
    .waiting_cure = "remove that option and empty synchronous_standby_names",
    .ops = &ops,
};
