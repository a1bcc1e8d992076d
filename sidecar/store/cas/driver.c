#include "store/cas/driver.h"

#include "base/clock.h"
#include "base/memory.h"
#include "net/backoff.h"
#include "store/records.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WATCHES_MAX 32 /* each takes a connection; further elections only poll */
#define WATCH_PAUSE_NS NS_PER_S
#define WATCH_LOG_EVERY_MS 60000
#define CONNECTED_LOG_EVERY_MS 1000
#define VERSION_TIMEOUT_NS (2 * NS_PER_S)
#define SPREAD_DOUBLINGS_MAX 7
#define SPREAD_MAX_NS (100 * NS_PER_MS)

/* --- Events and status ------------------------------------------------------------------------ */

/* The receiver may close the store. Its memory stays until the loop goes on. */
static void emit(const struct cas_store *store, struct store_event *event) {
    memcpy(event->reply.server, store->server, SERVER_ID_MAX);
    if (!store->handles.closing) {
        store->setup.on_event(store->setup.context, event);
    }
}

/* Copies a text from the server, which may be long or contain anything. */
static void copy_printable(char *to, size_t size, const char *text) {
    size_t length = strnlen(text, size - 1);
    for (size_t i = 0; i < length; i++) {
        to[i] = isprint((unsigned char)text[i]) ? text[i] : '?';
    }
    to[length] = '\0';
}

static void server_answered(struct cas_store *store) {
    store->setup.status->up = true;
    if (!store->connected && !store->handles.closing) {
        store->setup.status->reconnects += store->connected_before;
        store->connected = store->connected_before = true;
        struct rest_request request = {.method = "GET",
                                       .path = "/version",
                                       .deadline_ns = clock_now().boot_ns + VERSION_TIMEOUT_NS,
                                       .context = store};
        store->backend->ask_version(store, &request);
    }
}

void cas_store_connected(struct cas_store *store, const char *address, const char *version) {
    struct store_status *status = store->setup.status;
    uint64_t suppressed;
    if (version[0] != '\0') {
        size_t at =
            (size_t)snprintf(status->version, sizeof status->version, "%s ", store->base.ops->kind);
        copy_printable(status->version + at, sizeof status->version - at, version);
    }
    if (log_allow(&store->connected_limit, CONNECTED_LOG_EVERY_MS, &suppressed)) {
        log_event(LOG_INFO, "store-connected", LOG_TEXT("address", address),
                  LOG_TEXT("version", status->version),
                  LOG_NUMBER("reconnects", status->reconnects),
                  LOG_NUMBER("suppressed", suppressed));
    }
}

void cas_store_set_server(struct cas_store *store, const char *server) {
    if (strcmp(store->server, server) == 0) {
        return;
    }
    (void)snprintf(store->server, sizeof store->server, "%s", server);
    for (size_t i = 0; i < store->setup.election_count; i++) {
        store->slots[i].lock.first_seen_ns = 0;
    }
}

static enum election_reason reason_of(const struct rest_reply *reply) {
    return reply->refused || !rest_failed(reply) ? REASON_STORE_REFUSED : REASON_STORE_UNREACHABLE;
}

static void report_failure(struct cas_store *store, struct store_event *event,
                           const struct rest_reply *reply) {
    struct store_status *status = store->setup.status;
    bool down = event->reply.reason == REASON_STORE_UNREACHABLE;
    copy_printable(event->text, sizeof event->text,
                   rest_failed(reply) ? reply->problem.text
                                      : "unexpected reply format; check the store's URL");
    if (down || !store_op_is_on_record(event->op)) { /* elections work without small records */
        copy_printable(status->problem, sizeof status->problem, event->text);
        status->up = !down;
        store->connected = store->connected && !down;
    }
    emit(store, event);
}

static struct store_event event_of(const struct cas_slot *slot, const struct cas_action *action) {
    struct store_event event = {.type = STORE_REPLY,
                                .op = slot->lock.request.op,
                                .election = slot->lock.request.election,
                                .reply = action->reply};
    bool foreign = action->reply.reason == REASON_FOREIGN_VALUE;
    const char *problem = foreign ? slot->store->backend->foreign : action->problem;
    copy_printable(event.text, sizeof event.text, problem != NULL ? problem : "");
    return event;
}

/* --- Watches ---------------------------------------------------------------------------------- */

static void start_watch(struct cas_slot *slot);

static void stop_watch(struct cas_slot *slot) {
    if (slot->watch != NULL) {
        rest_cancel(slot->watch);
        slot->watch = NULL;
        slot->store->watches--;
    }
}

void cas_slot_watch_failed(struct cas_slot *slot, const char *refusal) {
    uint64_t suppressed;
    bool first = !slot->watch_failed;
    stop_watch(slot);
    slot->watch_failed = true;
    if (refusal == NULL) {
        if (first) {
            slot->watch_started_ns = 0; /* perhaps only its version was too old */
        }
        start_watch(slot);
    } else if (log_allow(&slot->store->watch_limit, WATCH_LOG_EVERY_MS, &suppressed)) {
        log_event(LOG_WARN, "store-not-listening", LOG_TEXT("election", slot->name),
                  LOG_TEXT("why", refusal), LOG_NUMBER("suppressed", suppressed));
    }
}

static void on_watch_ended(void *context, const struct rest_reply *reply) {
    struct cas_slot *slot = context;
    bool too_old = reply->status == 410;
    slot->watch = NULL;
    slot->store->watches--;
    cas_slot_watch_failed(slot, reply->refused && !too_old ? reply->problem.text : NULL);
}

/* If it cannot start now, the next poll tries again. */
static void start_watch(struct cas_slot *slot) {
    struct cas_store *store = slot->store;
    int64_t now_ns = clock_now().boot_ns;
    if (slot->watch != NULL || store->watches == WATCHES_MAX ||
        (slot->watch_failed && now_ns - slot->watch_started_ns < WATCH_PAUSE_NS)) {
        return;
    }
    /* A leader writes three times per ttl, so a long silence often means a dead connection. */
    struct rest_request request = {.deadline_ns = now_ns + store->setup.ttl_ns,
                                   .silence_ns = 2 * store->setup.ttl_ns,
                                   .done = on_watch_ended,
                                   .context = slot};
    /* A version may be too old, and some API servers fail a watch without one. So try both in turn
     * until a watch reports something. */
    bool from_now = slot->watch_failed && slot->version_in_doubt;
    const char *version = from_now ? "" : slot->lock.record.version;
    slot->version_in_doubt = !from_now;
    slot->watch_started_ns = now_ns;
    slot->watch = store->backend->watch(slot, version, &request);
    store->watches++;
}

static void wake(struct cas_slot *slot) {
    const struct cas_record *record = &slot->lock.record;
    struct store_event event = {.type = STORE_WAKE,
                                .election = (size_t)(slot - slot->store->slots),
                                .clean = record->state == CAS_RELEASED};
    if (!cas_is_held(record)) { /* or another follower was faster */
        emit(slot->store, &event);
    }
}

/* All followers see a release at once, and all but one would write in vain. After a lost race there
 * is a random pause, which doubles with each further one. So a few replicas hardly wait, and many
 * take turns. */
static int64_t spread_ns(const struct cas_slot *slot) {
    int64_t max_ns = slot->store->round_trip_ns * ((1 << slot->lost_races) / 2);
    int64_t pause_ns = backoff_spread(max_ns < SPREAD_MAX_NS ? max_ns : SPREAD_MAX_NS);
    return pause_ns - pause_ns % NS_PER_MS; /* timers round up */
}

void cas_slot_watched(struct cas_slot *slot, const struct cas_record *record) {
    slot->version_in_doubt = false;
    if (!cas_watched(&slot->lock, record, clock_now())) {
        return;
    }
    int64_t pause_ns = spread_ns(slot);
    if (pause_ns == 0 || slot->deferred != NULL) {
        wake(slot);
    } else {
        timer_start_after(&slot->timer, pause_ns);
    }
}

/* --- Requests for a lock ---------------------------------------------------------------------- */

struct rest_request cas_slot_request(struct cas_slot *slot,
                                     void (*done)(void *slot, const struct rest_reply *reply)) {
    return (struct rest_request){.deadline_ns = slot->deadline_ns,
                                 .urgent = slot->lock.request.op != OP_ACQUIRE,
                                 .backs_off = true,
                                 .done = done,
                                 .context = slot};
}

static void perform(struct cas_slot *slot, const struct cas_action *action) {
    assert(action->type != CAS_REPLY);
    if (action->type == CAS_READ) {
        slot->store->backend->read(slot);
        return;
    }
    slot->racing = slot->lock.request.op == OP_ACQUIRE;
    slot->writing = action->record;
    slot->store->backend->write(slot);
}

void cas_slot_answered(struct cas_slot *slot, const struct cas_record *record, bool written) {
    struct cas_store *store = slot->store;
    struct instant now = clock_now();
    if (now.boot_ns - slot->lock.sent.boot_ns < store->round_trip_ns) {
        store->round_trip_ns = now.boot_ns - slot->lock.sent.boot_ns;
    }
    struct cas_action action = cas_answered(&slot->lock, record, written, now);
    if (action.type != CAS_REPLY) {
        perform(slot, &action);
        return;
    }
    if (written) {
        slot->lost_races = 0;
    } else if (slot->racing && slot->lost_races < SPREAD_DOUBLINGS_MAX) {
        slot->lost_races++;
    }
    struct store_event event = event_of(slot, &action);
    server_answered(store);
    store->setup.status->up = event.reply.reason != REASON_STORE_UNREACHABLE;
    copy_printable(store->setup.status->problem, sizeof store->setup.status->problem, event.text);
    emit(store, &event);
    if (store->handles.closing) {
        return;
    }
    if (written) {
        stop_watch(slot); /* the holder would only see its own writes */
        slot->watch_failed = false;
    } else {
        start_watch(slot);
    }
}

void cas_slot_failed(struct cas_slot *slot, const struct rest_reply *reply) {
    struct cas_action action = cas_failed(&slot->lock, reason_of(reply));
    struct store_event event = event_of(slot, &action);
    stop_watch(slot); /* its connection probably leads to the same server */
    report_failure(slot->store, &event, reply);
}

static void on_timer(struct timer *timer) {
    struct cas_slot *slot = timer->context;
    struct store_event *event = slot->deferred;
    if (event == NULL) {
        wake(slot);
        return;
    }
    slot->deferred = NULL;
    if (event->reply.outcome != OUTCOME_UNSURE) {
        server_answered(slot->store); /* on the watch */
    }
    emit(slot->store, event);
    free(event);
}

void cas_store_submit(struct store *base, const struct store_request *request) {
    struct cas_store *store = (struct cas_store *)base;
    assert(!store->handles.closing && request->election < store->setup.election_count);
    if (store_op_is_on_record(request->op)) {
        assert(store_record_request_is_valid(request));
        store->backend->submit_small(store, request);
        return;
    }
    struct cas_slot *slot = &store->slots[request->election];
    struct instant now = clock_now();
    slot->deadline_ns = now.boot_ns + request->timeout_ns;
    slot->racing = false;
    struct cas_action action = cas_submit(&slot->lock, request, now);
    if (action.type != CAS_REPLY) {
        perform(slot, &action);
        return;
    }
    assert(slot->deferred == NULL);
    slot->deferred = memory_zeroed(1, sizeof *slot->deferred);
    *slot->deferred = event_of(slot, &action);
    timer_start_after(&slot->timer, 0);
}

/* --- Small records ---------------------------------------------------------------------------- */

static struct store_event small_event(const struct cas_small *small) {
    return (struct store_event){.type = STORE_REPLY,
                                .op = small->request.op,
                                .election = small->request.election,
                                .record = small->request.record,
                                .reply = {.outcome = OUTCOME_UNSURE, .sent = small->sent}};
}

void cas_small_answered(struct cas_store *store, const struct cas_small *small, bool written,
                        const char *text, size_t size) {
    struct store_event event = small_event(small);
    if (written) {
        event.reply.outcome = OUTCOME_YES;
    } else if (text == NULL || store_record_text_is_valid(text, size)) {
        event.reply.outcome = event.op == OP_READ ? OUTCOME_YES : OUTCOME_NO;
        event.reply.record = text;
    } else {
        event.reply.reason = REASON_STORE_REFUSED;
        (void)snprintf(event.text, sizeof event.text,
                       "the record %s of %s was not written by gavel; delete it", event.record,
                       store->setup.elections[event.election]);
    }
    server_answered(store);
    emit(store, &event);
}

void cas_small_failed(struct cas_store *store, const struct cas_small *small,
                      const struct rest_reply *reply) {
    struct store_event event = small_event(small);
    event.reply.reason = reason_of(reply);
    report_failure(store, &event, reply);
}

/* --- Open and close --------------------------------------------------------------------------- */

static void on_all_closed(void *context) {
    struct cas_store *store = context;
    void (*closed)(void *context) = store->closed;
    void *closed_context = store->closed_context;
    for (size_t i = 0; i < store->setup.election_count; i++) {
        free(store->slots[i].deferred);
    }
    free(store->slots);
    store->backend->free(store);
    closed(closed_context);
}

void cas_store_init(struct cas_store *store, const struct store_ops *ops,
                    const struct cas_backend *backend, const struct store_setup *setup) {
    store->base.ops = ops;
    store->backend = backend;
    store->setup = *setup;
    store->handles.empty = on_all_closed;
    store->handles.context = store;
    store->config = (struct cas_config){
        .identity = setup->identity, .ttl_ns = setup->ttl_ns, .token_floor = setup->token_floor};
    store->round_trip_ns = SPREAD_MAX_NS;
    store->slots = memory_zeroed(setup->election_count, sizeof *store->slots);
    for (size_t i = 0; i < setup->election_count; i++) {
        struct cas_slot *slot = &store->slots[i];
        slot->store = store;
        slot->name = setup->elections[i];
        slot->lock.config = &store->config;
        timer_init(&slot->timer, setup->loop, &store->handles, on_timer, slot);
    }
}

void cas_store_close(struct store *base, void (*closed)(void *context), void *context) {
    struct cas_store *store = (struct cas_store *)base;
    assert(!store->handles.closing);
    store->closed = closed;
    store->closed_context = context;
    store->handles.closing = true;
    store->backend->close(store);
    for (size_t i = 0; i < store->setup.election_count; i++) {
        timer_close(&store->slots[i].timer);
    }
}
