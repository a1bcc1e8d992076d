#include "store/cas/driver.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/text.h"
#include "net/backoff.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WATCH_PAUSE_NS NS_PER_S
#define VERSION_TIMEOUT_NS (2 * NS_PER_S)
#define SPREAD_DOUBLINGS_MAX 7
#define SPREAD_MAX_NS (100 * NS_PER_MS)

/* --- Events and status ------------------------------------------------------------------------ */

/* The receiver may close the store. Its memory stays until the loop goes on. */
static void emit(const struct cas_slot *slot, struct store_event *event) {
    const struct cas_store *store = slot->store;
    memcpy(event->reply.server, store->server, SERVER_ID_MAX);
    if (store->handles.closing) {
        return;
    }
    if (event->type == STORE_REPLY) {
        slot->lock.request.done(slot->lock.request.context, event);
    } else {
        store->setup.on_event(store->setup.context, event);
    }
}

static void set_text(struct store_event *event, const char *text) {
    text_copy_printable(event->text, sizeof event->text, text, strlen(text));
}

static void server_answered(struct cas_store *store) {
    if (!store->connected && !store->handles.closing) {
        store->connected = true;
        struct rest_request request = {.method = "GET",
                                       .path = "/version",
                                       .deadline_ns = clock_now().boot_ns + VERSION_TIMEOUT_NS +
                                                      store->setup.ttl_ns,
                                       .fresh = store->slow,
                                       .context = store};
        store->backend->ask_version(store, &request);
    }
}

void cas_store_connected(struct cas_store *store, const char *address, const char *version) {
    char text[sizeof store->setup.status->version] = "";
    if (version[0] != '\0') {
        (void)snprintf(text, sizeof text, "%s %s", store->base.type->kind, version);
    }
    store_status_connected(store->setup.status, text, &LOG_TEXT("address", address), 1);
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

void cas_describe_failure(struct store_event *event, const struct rest_reply *reply) {
    event->reply.reason = reason_of(reply);
    event->reply.overloaded = reply->overloaded;
    event->reply.denied = reply->denied;
    set_text(event, rest_failed(reply) ? reply->problem.text
                                       : "unexpected reply format; check the store's URL");
}

static void set_failure(struct cas_store *store, struct store_event *event,
                        const struct rest_reply *reply) {
    cas_describe_failure(event, reply);
    if (event->reply.reason == REASON_STORE_UNREACHABLE && !reply->overloaded) {
        store->connected = false;
    }
}

static void send_reply(const struct cas_slot *slot, struct store_event *event) {
    struct store_status *status = slot->store->setup.status;
    if (event->reply.reason == REASON_FOREIGN_VALUE) {
        store_status_problem(status, event->election, true, event->text);
    } else {
        store_status_reply(status, event->election, event);
    }
    emit(slot, event);
}

static struct store_event event_of(const struct cas_slot *slot, const struct cas_action *action) {
    struct store_event event = {.type = STORE_REPLY,
                                .op = slot->lock.request.op,
                                .election = slot->lock.request.election,
                                .reply = action->reply};
    bool foreign = action->reply.reason == REASON_FOREIGN_VALUE;
    const char *problem = foreign ? slot->store->backend->foreign : action->problem;
    set_text(&event, problem != NULL ? problem : "");
    return event;
}

/* --- Watches ---------------------------------------------------------------------------------- */

static void start_watch(struct cas_slot *slot);

static void stop_watch(struct cas_slot *slot) {
    slot->lock.last_event_ns = 0;
    if (slot->watch != NULL) {
        rest_cancel(slot->watch);
        slot->watch = NULL;
        slot->store->watches--;
    }
}

void cas_slot_watch_failed(struct cas_slot *slot, const char *refusal) {
    bool first = !slot->watch_failed;
    stop_watch(slot);
    slot->watch_failed = true;
    if (refusal == NULL) {
        if (first) {
            slot->watch_started_ns = 0; /* perhaps only its version was too old */
        }
        start_watch(slot);
    } else {
        store_status_not_listening(slot->store->setup.status, LOG_WARN, slot->name, refusal);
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
    if (slot->watch != NULL || store->watches == CAS_WATCHES_MAX ||
        (slot->watch_failed && now_ns - slot->watch_started_ns < WATCH_PAUSE_NS)) {
        return;
    }
    /* A leader writes three times per ttl, so a long silence often means a dead connection. */
    struct rest_request request = {.deadline_ns = now_ns + store->setup.ttl_ns,
                                   .fresh = store->slow,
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
        emit(slot, &event);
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

static bool is_pressing(void *slot) {
    return cas_is_pressing(&((struct cas_slot *)slot)->lock);
}

struct rest_request cas_slot_request(struct cas_slot *slot,
                                     void (*done)(void *slot, const struct rest_reply *reply)) {
    return (struct rest_request){.deadline_ns = slot->deadline_ns,
                                 .patience_ns = slot->lock.request.patience_ns,
                                 .is_pressing = is_pressing,
                                 .yields = slot->lock.request.op == OP_ACQUIRE,
                                 .urgent = slot->lock.request.op != OP_ACQUIRE,
                                 .backs_off = true,
                                 .done = done,
                                 .context = slot};
}

static bool is_obsolete(void *slot) {
    return cas_write_is_obsolete(&((struct cas_slot *)slot)->lock);
}

struct rest_request cas_slot_write(struct cas_slot *slot,
                                   void (*done)(void *slot, const struct rest_reply *reply)) {
    struct rest_request request = cas_slot_request(slot, done);
    request.is_obsolete = is_obsolete;
    return request;
}

static void perform(struct cas_slot *slot, const struct cas_action *action) {
    assert(action->type != CAS_REPLY);
    if (action->type == CAS_READ) {
        slot->store->backend->read(slot);
        return;
    }
    slot->racing = slot->lock.request.op == OP_ACQUIRE;
    slot->store->backend->write(slot);
}

/* After trouble with a request: the watch's connection probably has the same, unless it was active.
 */
static void doubt_watch(struct cas_slot *slot) {
    if (slot->lock.last_event_ns <= slot->lock.requested_ns) {
        stop_watch(slot);
    }
}

void cas_slot_answered(struct cas_slot *slot, const struct rest_reply *reply,
                       const struct cas_record *record, bool written) {
    struct cas_store *store = slot->store;
    struct instant now = clock_now();
    if (now.boot_ns - slot->lock.sent.boot_ns < store->round_trip_ns) {
        store->round_trip_ns = now.boot_ns - slot->lock.sent.boot_ns;
    }
    struct cas_action action = cas_answered(&slot->lock, record, written, now);
    store->slow = now.boot_ns < slot->lock.slow_until_ns;
    if (reply->rerouted) {
        doubt_watch(slot);
    }
    if (action.type != CAS_REPLY) {
        perform(slot, &action);
        return;
    }
    bool wrote = action.reply.outcome == OUTCOME_YES && slot->lock.writes > 0;
    if (wrote) {
        slot->lost_races = 0;
    } else if (slot->racing && slot->lost_races < SPREAD_DOUBLINGS_MAX) {
        slot->lost_races++;
    }
    struct store_event event = event_of(slot, &action);
    server_answered(store);
    send_reply(slot, &event);
    if (store->handles.closing) {
        return;
    }
    if (wrote) {
        stop_watch(slot); /* the holder would only see its own writes */
        slot->watch_failed = false;
    } else {
        start_watch(slot);
    }
}

void cas_slot_failed(struct cas_slot *slot, const struct rest_reply *reply) {
    if (reply->withdrawn) {
        slot->store->backend->read(slot);
        return;
    }
    struct cas_action action = cas_failed(&slot->lock, reason_of(reply));
    struct store_event event = event_of(slot, &action);
    if (!reply->overloaded) {
        doubt_watch(slot);
    }
    set_failure(slot->store, &event, reply);
    send_reply(slot, &event);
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
    send_reply(slot, event);
    free(event);
}

void cas_store_submit(struct store *base, const struct store_request *request) {
    struct cas_store *store = (struct cas_store *)base;
    assert(!store->handles.closing && request->election < store->setup.election_count);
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

struct rest_request cas_batch_request(const struct store_batch *batch,
                                      void (*done)(void *context, const struct rest_reply *reply),
                                      void *context) {
    return (struct rest_request){.deadline_ns = batch->called.boot_ns + batch->timeout_ns,
                                 .patience_ns = batch->patience_ns,
                                 .backs_off = !store_batch_is_advice(batch),
                                 .done = done,
                                 .context = context};
}

static void name_damage(const struct cas_store *store, const struct store_batch *batch,
                        struct store_event *event) {
    for (size_t i = 0; i < batch->count; i++) {
        if (batch->records[i].result == RECORD_DAMAGED) {
            (void)snprintf(event->text, sizeof event->text,
                           "the record %s of %s was not written by gavel; delete it",
                           batch->records[i].name, store->setup.elections[batch->election]);
            return;
        }
    }
}

struct store_event cas_batch_ended(struct cas_store *store, const struct store_batch *batch,
                                   const struct rest_reply *failure) {
    struct store_event event = {.type = STORE_REPLY,
                                .op = OP_RECORDS,
                                .election = batch->election,
                                .reply = {.outcome = OUTCOME_UNSURE, .sent = batch->called}};
    memcpy(event.reply.server, store->server, SERVER_ID_MAX);
    bool advice = store_batch_is_advice(batch);
    if (failure == NULL) {
        event.reply.outcome = OUTCOME_YES;
        name_damage(store, batch, &event);
        if (!advice) {
            server_answered(store);
        }
    } else if (advice) {
        cas_describe_failure(&event, failure);
    } else {
        set_failure(store, &event, failure);
    }
    store_status_batch(store->setup.status, batch, &event);
    return event;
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

void cas_store_init(struct cas_store *store, const struct store_type *type,
                    const struct cas_backend *backend, const struct store_setup *setup) {
    store->base.type = type;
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
