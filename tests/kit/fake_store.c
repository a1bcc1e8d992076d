#include "kit/fake_store.h"

#include "base/clock.h"
#include "base/memory.h"
#include "store/call.h"
#include "store/records.h"

#include <assert.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SCHEME "fake:"
#define FROZEN_POLL_MS 2

/* Events of an election that a store has yet to send. */
struct notice {
    bool wake, clean, lost;
};

struct fake_store {
    struct store store;
    struct store_setup setup;
    struct fake_server *server;
    struct fake_store *next;
    struct fake_request *requests;
    struct notice *notices;
    uv_timer_t notify;
    unsigned handles;
    bool closing;
    void (*closed)(void *context);
    void *closed_context;
};

/* A request on its way to the server or back. It may outlive its timeout. */
struct fake_request {
    struct fake_store *store;
    struct fake_request *next, **link;
    struct store_request request;
    struct store_event event;
    struct store_batch *batch; /* NULL: a request for a lock */
    struct store_record_copy *records;
    size_t count;
    uv_timer_t transit;
    uv_timer_t timeout;
    unsigned handles;
    bool arrived;
    bool answered;
    bool finished;
};

/* --- Server ----------------------------------------------------------------------------------- */

static struct fake_server *servers;

struct fake_server *fake_server_create(const char *name) {
    struct fake_server *server = memory_zeroed(1, sizeof *server);
    snprintf(server->name, sizeof server->name, "%s", name);
    snprintf(server->id, sizeof server->id, "run-1:%s", name);
    server->next = servers;
    servers = server;
    return server;
}

void fake_server_destroy(struct fake_server *server) {
    if (server == NULL) {
        return;
    }
    assert(server->stores == NULL);
    struct fake_server **link = &servers;
    while (*link != server) {
        link = &(*link)->next;
    }
    *link = server->next;
    free(server->locks);
    free(server->records);
    free(server);
}

static struct fake_server *find_server(const char *name) {
    struct fake_server *server = servers;
    while (server != NULL && strcmp(server->name, name) != 0) {
        server = server->next;
    }
    return server;
}

void fake_server_forget(struct fake_server *server) {
    free(server->locks);
    server->locks = NULL;
    server->lock_count = 0;
    free(server->records);
    server->records = NULL;
    server->record_count = 0;
}

struct fake_lock *fake_server_lock(struct fake_server *server, const char *namespace_,
                                   const char *election) {
    char key[sizeof server->locks->key];
    snprintf(key, sizeof key, "%s/%s", namespace_, election);
    for (size_t i = 0; i < server->lock_count; i++) {
        if (strcmp(server->locks[i].key, key) == 0) {
            return &server->locks[i];
        }
    }
    server->locks = memory_grow(server->locks, server->lock_count + 1, sizeof *server->locks);
    struct fake_lock *lock = &server->locks[server->lock_count++];
    memset(lock, 0, sizeof *lock);
    memcpy(lock->key, key, sizeof key);
    return lock;
}

static void on_notify(uv_timer_t *timer) {
    struct fake_store *store = timer->data;
    for (size_t i = 0; i < store->setup.election_count && !store->closing; i++) {
        struct notice notice = store->notices[i];
        struct store_event event = {.election = i, .clean = notice.clean};
        memset(&store->notices[i], 0, sizeof notice);
        if (notice.wake) {
            event.type = STORE_WAKE;
            store->setup.on_event(store->setup.context, &event);
        }
        if (notice.lost && !store->closing) {
            event.type = STORE_LOST;
            event.reply.outcome = OUTCOME_NO;
            event.reply.reason = REASON_RENEWAL_REFUSED;
            event.reply.sent = clock_now();
            store->setup.on_event(store->setup.context, &event);
        }
    }
}

/* Sends the event from all stores of the server, in a later iteration of the loop. */
static void notify_stores(struct fake_server *server, const char *key, enum store_event_type type,
                          bool clean) {
    for (struct fake_store *store = server->stores; store != NULL; store = store->next) {
        for (size_t i = 0; i < store->setup.election_count; i++) {
            char own[sizeof server->locks->key];
            snprintf(own, sizeof own, "%s/%s", store->setup.namespace_, store->setup.elections[i]);
            if (strcmp(own, key) == 0) {
                store->notices[i].wake |= type == STORE_WAKE;
                store->notices[i].lost |= type == STORE_LOST;
                store->notices[i].clean = clean;
                uv_timer_start(&store->notify, on_notify, 0, 0);
            }
        }
    }
}

void fake_server_lose(struct fake_server *server, const char *namespace_, const char *election) {
    notify_stores(server, fake_server_lock(server, namespace_, election)->key, STORE_LOST, false);
}

static int64_t server_now_us(const struct fake_server *server) {
    return clock_now().real_ns / NS_PER_US + server->clock_offset_us;
}

static uint64_t max_token(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

static int64_t max_ns(int64_t a, int64_t b) {
    return a > b ? a : b;
}

/* On false, the next token would be above TOKEN_MAX. */
static bool mint(const struct fake_server *server, const struct fake_lock *lock,
                 const struct store_setup *client, const struct store_request *request,
                 struct store_event *event, uint64_t *token) {
    uint64_t minted = max_token(lock->token + 1, request->seen_token + 1);
    minted = max_token(minted, (uint64_t)(server_now_us(server) / 1000));
    *token = max_token(minted, client->token_floor);
    if (*token <= TOKEN_MAX) {
        return true;
    }
    event->reply.outcome = OUTCOME_UNSURE;
    event->reply.reason = REASON_STORE_REFUSED;
    snprintf(event->text, sizeof event->text, "the next token is above 10^14");
    return false;
}

static void set_prior(const struct fake_server *server, struct fake_lock *lock,
                      uint64_t seen_token) {
    lock->prior = PRIOR_NONE;
    if (!lock->recorded) {
        lock->doubt = DOUBT_NO_RECORD;
    } else if (strcmp(lock->server, server->id) != 0) {
        lock->doubt = DOUBT_OTHER_SERVER;
    } else if (lock->token < seen_token) {
        lock->doubt = DOUBT_TOKEN_BEHIND;
    } else {
        lock->prior = lock->clean ? PRIOR_CLEAN : PRIOR_END;
        lock->doubt = DOUBT_NONE;
    }
}

static void extend(const struct fake_server *server, struct fake_lock *lock,
                   const struct store_setup *client) {
    lock->expires_boot_ns = clock_now().boot_ns + client->ttl_ns;
    int64_t end_us = server_now_us(server) + client->ttl_ns / NS_PER_US;
    if (end_us > lock->end_us) {
        lock->end_us = end_us;
    }
}

static void grant(struct fake_server *server, struct fake_lock *lock,
                  const struct store_setup *client, const struct store_request *request,
                  struct store_event *event) {
    uint64_t token;
    if (!mint(server, lock, client, request, event, &token)) {
        return;
    }
    set_prior(server, lock, request->seen_token);
    event->reply.outcome = OUTCOME_YES;
    event->reply.prior = lock->prior;
    event->reply.doubt = lock->doubt;
    event->reply.prior_end_us = lock->end_us;

    /* Without the clean mark, an older lease may be trusted for this long, even if the new one ends
     * earlier. */
    int64_t trusted_ns = max_ns(request->wait_ns, lock->longest_ttl_ns);
    lock->end_us = lock->prior == PRIOR_CLEAN ? 0 : server_now_us(server) + trusted_ns / NS_PER_US;
    lock->longest_ttl_ns =
        lock->prior == PRIOR_CLEAN ? client->ttl_ns : max_ns(client->ttl_ns, trusted_ns);
    lock->held = true;
    memcpy(lock->nonce, request->nonce, NONCE_BYTES);
    snprintf(lock->holder, sizeof lock->holder, "%s", client->identity);
    lock->recorded = true;
    lock->clean = false;
    lock->token = token;
    memcpy(lock->server, server->id, sizeof lock->server);
    extend(server, lock, client);
}

static void acquire(struct fake_server *server, struct fake_lock *lock,
                    const struct store_setup *client, const struct store_request *request,
                    struct store_event *event) {
    bool ours = lock->held && memcmp(lock->nonce, request->nonce, NONCE_BYTES) == 0;
    if (ours && request->take) {
        if (lock->prior == PRIOR_END) {
            lock->prior = PRIOR_NONE; /* the record has the end of our own lease now */
            lock->doubt = DOUBT_UNCLEAN;
        }
        extend(server, lock, client);
        event->reply.outcome = OUTCOME_YES;
        event->reply.prior = lock->prior;
        event->reply.doubt = lock->doubt;
    } else if (!lock->held && request->take) {
        grant(server, lock, client, request, event);
    } else {
        event->reply.reason = REASON_HELD_BY_OTHER;
    }
}

static void renew(struct fake_server *server, struct fake_lock *lock,
                  const struct store_setup *client, const struct store_request *request,
                  struct store_event *event) {
    if (request->raise_token && !mint(server, lock, client, request, event, &lock->token)) {
        lock->token = TOKEN_MAX;
        return;
    }
    extend(server, lock, client);
    event->reply.outcome = OUTCOME_YES;
}

static void release(struct fake_server *server, struct fake_lock *lock,
                    const struct store_request *request, struct store_event *event) {
    lock->held = false;
    lock->clean = request->clean && request->token == lock->token;
    if (lock->clean) {
        lock->end_us = server_now_us(server);
    }
    event->reply.outcome = OUTCOME_YES;
    notify_stores(server, lock->key, STORE_WAKE, lock->clean);
}

static struct fake_record *find_record(const struct fake_server *server, const char *key,
                                       const char *name) {
    for (size_t i = 0; i < server->record_count; i++) {
        if (strcmp(server->records[i].key, key) == 0 &&
            strcmp(server->records[i].name, name) == 0) {
            return &server->records[i];
        }
    }
    return NULL;
}

static void change_record(struct fake_server *server, struct fake_record *record, const char *key,
                          const struct store_record *request) {
    if (request->text == NULL) {
        if (record != NULL) {
            *record = server->records[--server->record_count];
        }
        return;
    }
    if (record == NULL) {
        server->records =
            memory_grow(server->records, server->record_count + 1, sizeof *server->records);
        record = &server->records[server->record_count++];
        snprintf(record->key, sizeof record->key, "%s", key);
        snprintf(record->name, sizeof record->name, "%s", request->name);
    }
    snprintf(record->text, sizeof record->text, "%s", request->text);
}

static void answer_records(struct fake_server *server, const struct store_setup *client,
                           const struct fake_request *request, struct store_reply *reply) {
    char key[sizeof server->records->key];
    snprintf(key, sizeof key, "%s/%s", client->namespace_,
             client->elections[request->request.election]);
    for (size_t i = 0; i < request->count; i++) {
        struct store_record_copy *copy = &request->records[i];
        struct fake_record *record = find_record(server, key, copy->name);
        const char *text =
            record != NULL ? memcpy(copy->found, record->text, sizeof copy->found) : NULL;
        if (copy->record.replace && store_record_is_same(text, copy->record.expected)) {
            change_record(server, record, key, &copy->record);
            copy->record.result = RECORD_WRITTEN;
        } else {
            store_record_set_found(&copy->record, text, strlen(copy->found));
        }
    }
    reply->outcome = OUTCOME_YES;
    reply->server_now_us = server_now_us(server);
    reply->warnings = server->warnings;
    memcpy(reply->server, server->id, sizeof reply->server);
}

/* Executes a request for a lock and fills in the event. */
static void server_answer(struct fake_server *server, const struct store_setup *client,
                          const struct store_request *request, struct store_event *event) {
    struct fake_lock *lock =
        fake_server_lock(server, client->namespace_, client->elections[request->election]);
    struct store_reply *reply = &event->reply;

    lock->held = lock->held && clock_now().boot_ns < lock->expires_boot_ns;
    bool ours = lock->held && memcmp(lock->nonce, request->nonce, NONCE_BYTES) == 0;
    reply->outcome = OUTCOME_NO;
    reply->reason = REASON_RENEWAL_REFUSED;
    if (request->op == OP_ACQUIRE) {
        acquire(server, lock, client, request, event);
    } else if (request->op == OP_RENEW && ours) {
        renew(server, lock, client, request, event);
    } else if (request->op == OP_RELEASE && ours) {
        release(server, lock, request, event);
    }
    reply->token = lock->token;
    reply->longest_ttl_ns = lock->longest_ttl_ns;
    reply->server_now_us = server_now_us(server);
    reply->warnings = server->warnings;
    memcpy(reply->server, server->id, sizeof reply->server);
    if (reply->outcome == OUTCOME_NO && lock->held) {
        reply->held = true;
        reply->holder_nonce_known = true;
        memcpy(reply->holder_nonce, lock->nonce, NONCE_BYTES);
        memcpy(reply->holder, lock->holder, sizeof reply->holder);
        reply->expires_in_ns = lock->expires_boot_ns - clock_now().boot_ns;
    }
}

/* --- Store ------------------------------------------------------------------------------------ */

static uint64_t to_ms(int64_t time_ns) {
    return (uint64_t)((time_ns + NS_PER_MS - 1) / NS_PER_MS);
}

static void check_closed(struct fake_store *store) {
    if (store->handles == 0 && store->requests == NULL) {
        void (*closed)(void *) = store->closed;
        void *context = store->closed_context;
        free(store->notices);
        free(store);
        closed(context);
    }
}

static void on_request_closed(uv_handle_t *handle) {
    struct fake_request *request = handle->data;
    struct fake_store *store = request->store;

    if (--request->handles > 0) {
        return;
    }
    *request->link = request->next;
    if (request->next != NULL) {
        request->next->link = request->link;
    }
    free(request->records);
    free(request);
    if (store->closing) {
        check_closed(store);
    }
}

/* Frees the request in a later iteration of the loop. */
static void finish(struct fake_request *request) {
    if (!request->finished) {
        request->finished = true;
        uv_close((uv_handle_t *)&request->transit, on_request_closed);
        uv_close((uv_handle_t *)&request->timeout, on_request_closed);
    }
}

/* Sends the reply. The callback may close the store. */
static void answer(struct fake_request *request) {
    struct fake_store *store = request->store;
    struct store_status *status = store->setup.status;
    struct store_event *event = &request->event;

    request->answered = true;
    if (status != NULL && !store_batch_is_advice(request->batch)) {
        store_status_reply(status, request->batch != NULL ? STORE_ABOUT_RECORDS : event->election,
                           event);
    }
    if (request->batch != NULL) {
        store_batch_set_results(request->batch, request->records);
        request->batch->done(request->batch, event);
    } else {
        request->request.done(request->request.context, event);
    }
}

static void on_timeout(uv_timer_t *timer) {
    struct fake_request *request = timer->data;
    struct store_reply *reply = &request->event.reply;

    if (request->answered) {
        return;
    }
    struct instant sent = reply->sent;
    memset(reply, 0, sizeof *reply);
    reply->sent = sent;
    reply->reason = REASON_STORE_UNREACHABLE;
    snprintf(request->event.text, sizeof request->event.text, "no reply in time");
    if (!uv_is_active((uv_handle_t *)&request->transit)) {
        finish(request); /* it was lost on the way */
    }
    answer(request);
}

static enum fake_fault next_fault(struct fake_server *server) {
    if (server->fault == FAKE_FINE || server->fault_count == 0) {
        return FAKE_FINE;
    }
    if (server->fault_count != UINT_MAX) {
        server->fault_count--;
    }
    return server->fault;
}

static void on_transit(uv_timer_t *timer);

static void arrive(struct fake_request *request) {
    struct fake_server *server = request->store->server;
    if (server->frozen) {
        uv_timer_start(&request->transit, on_transit, FROZEN_POLL_MS, 0);
        return;
    }
    enum fake_fault fault = next_fault(server);
    request->arrived = true;
    if (fault == FAKE_REFUSE) {
        request->event.reply.reason = REASON_STORE_REFUSED;
        snprintf(request->event.text, sizeof request->event.text, "refused by the test");
    } else if (fault != FAKE_LOSE_REQUEST) {
        struct store_event event = request->event;
        const struct store_setup *client = &request->store->setup;
        server->requests++;
        if (request->batch != NULL) {
            answer_records(server, client, request, &event.reply);
        } else {
            server_answer(server, client, &request->request, &event);
        }
        if (!request->answered) {
            request->event = event;
        }
    }
    if (request->answered) {
        finish(request); /* after the timeout */
    } else if (fault == FAKE_FINE || fault == FAKE_REFUSE) {
        uv_timer_start(&request->transit, on_transit, to_ms(server->reply_delay_ns), 0);
    }
}

static void on_transit(uv_timer_t *timer) {
    struct fake_request *request = timer->data;
    if (!request->arrived) {
        arrive(request);
        return;
    }
    finish(request);
    if (!request->answered) {
        answer(request);
    }
}

static void fake_submit(struct store *base, const struct store_request *content) {
    struct fake_store *store = (struct fake_store *)base;
    struct fake_request *request = memory_zeroed(1, sizeof *request);

    request->store = store;
    request->request = *content;
    request->event.type = STORE_REPLY;
    request->event.op = content->op;
    request->event.election = content->election;
    request->event.reply.sent = clock_now();
    request->next = store->requests;
    request->link = &store->requests;
    if (request->next != NULL) {
        request->next->link = &request->next;
    }
    store->requests = request;

    uv_update_time(store->setup.loop);
    uv_timer_init(store->setup.loop, &request->transit);
    uv_timer_init(store->setup.loop, &request->timeout);
    request->transit.data = request->timeout.data = request;
    request->handles = 2;
    uv_timer_start(&request->transit, on_transit, to_ms(store->server->request_delay_ns), 0);
    uv_timer_start(&request->timeout, on_timeout, to_ms(content->timeout_ns), 0);
}

static void fake_submit_batch(struct store *base, struct store_batch *batch) {
    store_batch_start(batch, clock_now());
    fake_submit(base, &(struct store_request){.op = OP_RECORDS,
                                              .election = batch->election,
                                              .timeout_ns = batch->timeout_ns});
    struct fake_request *request = ((struct fake_store *)base)->requests;
    request->batch = batch;
    request->records = store_batch_copy(batch);
    request->count = batch->count;
}

static bool fake_claims(const char *url) {
    return strncmp(url, SCHEME, sizeof SCHEME - 1) == 0;
}

static bool fake_parse(const char *url, struct store_url *parsed, struct error *error) {
    memset(parsed, 0, sizeof *parsed);
    snprintf(parsed->shown, sizeof parsed->shown, "%s", url);
    if (!fake_claims(url) || url[sizeof SCHEME - 1] == '\0') {
        error_set(error, "use fake:NAME, with the name of a fake server");
        return false;
    }
    return true;
}

static struct store *fake_open(const struct store_setup *setup, struct error *error) {
    struct store_url parsed;
    if (!fake_parse(setup->access.url, &parsed, error)) {
        return NULL;
    }
    struct fake_server *server = find_server(setup->access.url + sizeof SCHEME - 1);
    if (server == NULL) {
        error_set(error, "unknown fake server");
        return NULL;
    }
    struct fake_store *store = memory_zeroed(1, sizeof *store);
    store->store.type = &fake_store_type;
    store->setup = *setup;
    store->server = server;
    store->notices = memory_zeroed(setup->election_count, sizeof *store->notices);
    store->next = server->stores;
    server->stores = store;
    uv_timer_init(setup->loop, &store->notify);
    store->notify.data = store;
    store->handles = 1;
    return &store->store;
}

static void fake_lock_space(const struct store *base, size_t election, char *text, size_t size) {
    const struct fake_store *store = (const struct fake_store *)base;
    snprintf(text, size, "%s/%s/%s", store->server->id, store->setup.namespace_,
             store->setup.elections[election]);
}

static void on_store_closed(uv_handle_t *handle) {
    struct fake_store *store = handle->data;
    store->handles--;
    check_closed(store);
}

static void fake_close(struct store *base, void (*closed)(void *context), void *context) {
    struct fake_store *store = (struct fake_store *)base;
    struct fake_store **link = &store->server->stores;

    while (*link != store) {
        link = &(*link)->next;
    }
    *link = store->next;
    store->closing = true;
    store->closed = closed;
    store->closed_context = context;
    for (struct fake_request *request = store->requests; request != NULL; request = request->next) {
        request->answered = true;
        finish(request);
    }
    uv_close((uv_handle_t *)&store->notify, on_store_closed);
}

static const struct store_ops ops = {
    .submit = fake_submit,
    .submit_batch = fake_submit_batch,
    .lock_space = fake_lock_space,
    .close_alone = fake_close,
};

const struct store_type fake_store_type = {
    .kind = "fake",
    .no_locks = "use another store",
    .claims = fake_claims,
    .parse = fake_parse,
    .open = fake_open,
    .ops = &ops,
};
