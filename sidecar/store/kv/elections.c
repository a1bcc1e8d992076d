#include "store/kv/elections.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/memory.h"
#include "base/minmax.h"
#include "net/backoff.h"
#include "store/kv/cas_text.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int64_t WATCH_PAUSE_NS = NS_PER_S;
constexpr int SPREAD_DOUBLINGS_MAX = 7;
constexpr int64_t SPREAD_MAX_NS = 100 * NS_PER_MS;

struct kv_election {
    struct kv_watch watch; /* the first member */
    struct cas_lease lease;
    struct exchange *exchange; /* NULL: no call is in flight */
    struct timer wake_timer;
    int64_t watch_started_ns;
    bool watch_has_ended;
    unsigned lost_races; /* in a row */
};

/* The reads and writes for one call. */
struct exchange {
    struct kv_call request; /* the first member */
    struct kv_txn txn;
    struct kv_election *election;
    struct store_call *call;
    bool racing; /* it has tried to take a free lock */
};

struct kv_elections {
    struct cas_config config;
    size_t watches;
    int64_t round_trip_ns; /* the shortest so far */
    size_t count;
    struct kv_election all[];
};

static void set_version(struct cas_record *record, const struct kv_view *view) {
    snprintf(record->version, sizeof record->version, "%.*s", CAS_VERSION_MAX - 1, view->version);
    if (view->birth[0] != '\0') {
        record->birth = fnv64(FNV64_START, view->birth, strlen(view->birth));
    }
}

/* A key that is missing from the view is absent. Frees the items. */
static struct cas_record take_record(struct kv_view *view, const char *key) {
    struct cas_record record = {.state = CAS_ABSENT};
    const json_t *value = kv_item(&view->items, ITEM_KEY, key);
    if (value != nullptr) {
        cas_text_parse(json_string_value(value), json_string_length(value), &record);
        set_version(&record, view);
    }
    kv_items_finish(&view->items);
    return record;
}

/* --- Watches ---------------------------------------------------------------------------------- */

static void stop_watch(struct kv_election *election) {
    struct kv_watch *watch = &election->watch;
    election->lease.last_event_ns = 0;
    if (watch->stream != nullptr) {
        watch->kv->ops->cancel(watch->stream);
        watch->stream = nullptr;
        watch->kv->elections->watches--;
    }
}

/* A watch that ends is started again at once. If it was refused or keeps failing, a later poll does
 * that, at most once a second. At most KV_WATCHES_MAX elections are watched, and followers of
 * further ones poll. After a restart of the Kubernetes API server, a follower may poll for up to
 * 15 s before it watches again. */
static void start_watch(struct kv_election *election) {
    struct kv_watch *watch = &election->watch;
    struct kv *kv = watch->kv;
    int64_t now_ns = clock_now().boot_ns;
    if (watch->stream != nullptr || kv->elections->watches == KV_WATCHES_MAX ||
        (election->watch_has_ended && now_ns - election->watch_started_ns < WATCH_PAUSE_NS)) {
        return;
    }
    bool from_now = election->watch_has_ended && watch->version_in_doubt;
    watch->version_in_doubt = !from_now;
    election->watch_started_ns = now_ns;
    watch->stream = kv->ops->watch(watch, from_now ? "" : election->lease.record.version);
    kv->elections->watches++;
}

static void on_watch_ended(struct kv_watch *watch, bool refused) {
    struct kv_election *election = (struct kv_election *)watch;
    bool first = !election->watch_has_ended;
    watch->kv->elections->watches--;
    election->lease.last_event_ns = 0;
    election->watch_has_ended = true;
    if (!refused) {
        if (first) {
            election->watch_started_ns = 0; /* perhaps only its version was too old */
        }
        start_watch(election);
    }
}

/* A request has had trouble. The watch's connection probably has the same, unless it has reported
 * something since the request was made. */
static void doubt_watch(struct kv_election *election) {
    if (election->lease.last_event_ns <= election->lease.requested_ns) {
        stop_watch(election);
    }
}

static void wake(const struct kv_election *election) {
    const struct kv *kv = election->watch.kv;
    const struct cas_record *record = &election->lease.record;
    struct store_event event = {.type = STORE_WAKE,
                                .election = (size_t)(election - kv->elections->all),
                                .clean = record->state == CAS_RELEASED};
    memcpy(event.reply.server, kv->server, SERVER_ID_MAX);
    /* If it is held, another follower was faster. */
    if (!cas_is_held(record) && !kv->base.handles.closing) {
        kv->base.setup.on_event(kv->base.setup.context, &event);
    }
}

static void on_wake_timer(struct timer *timer) {
    wake(timer->context);
}

/* All followers see a release at once, and all but one would write in vain. After a lost race there
 * is a random pause, which doubles with each further one. So a few replicas hardly wait, and many
 * take turns. */
static int64_t spread_ns(const struct kv_election *election) {
    int64_t round_trip_ns = election->watch.kv->elections->round_trip_ns;
    int64_t max_ns = round_trip_ns * ((1 << election->lost_races) / 2);
    int64_t pause_ns = backoff_spread(min_i64(max_ns, SPREAD_MAX_NS));
    return pause_ns - pause_ns % NS_PER_MS; /* timers round up */
}

void kv_lease_watched(struct kv_watch *watch, const struct cas_record *record) {
    struct kv_election *election = (struct kv_election *)watch;
    watch->version_in_doubt = false;
    if (!cas_watched(&election->lease, record, clock_now())) {
        return;
    }
    int64_t pause_ns = spread_ns(election);
    if (pause_ns == 0) {
        wake(election);
    } else {
        timer_start_after(&election->wake_timer, pause_ns);
    }
}

static void on_watch_message(struct kv_watch *watch, struct kv_view *view) {
    struct cas_record record = take_record(view, watch->key);
    kv_lease_watched(watch, &record);
}

/* --- Calls ------------------------------------------------------------------------------------ */

static void drop_exchange(struct kv_election *election) {
    if (election->exchange != nullptr) {
        kv_txn_finish(&election->exchange->txn);
        free(election->exchange);
        election->exchange = nullptr;
    }
}

/* Returns whether the store is still open. */
static bool finish(struct kv_election *election, struct store_event *event) {
    struct store_call *call = election->exchange->call;
    drop_exchange(election);
    memcpy(event->reply.server, election->watch.kv->server, SERVER_ID_MAX);
    return store_complete(call, event);
}

static bool reply(struct kv_election *election, const struct cas_action *action) {
    struct store_event event = {.reply = action->reply};
    bool foreign = action->reply.reason == REASON_FOREIGN_VALUE;
    const char *problem = foreign ? election->watch.kv->ops->foreign : action->problem;
    snprintf(event.text, sizeof event.text, "%s", problem != nullptr ? problem : "");
    return finish(election, &event);
}

static void transact(struct exchange *exchange, enum cas_action_type type) {
    const struct cas_lease *lease = &exchange->election->lease;
    const char *key = exchange->election->watch.key;
    struct kv_txn *txn = &exchange->txn;
    kv_txn_finish(txn);
    kv_items_put(&txn->reads, ITEM_KEY, key, nullptr);
    if (type == CAS_WRITE) {
        char text[CAS_TEXT_MAX];
        bool absent = lease->record.state == CAS_ABSENT;
        kv_items_put_text(&txn->expected, ITEM_KEY, key,
                          absent ? nullptr : cas_text_format(&lease->record, text));
        kv_items_put_text(&txn->changes, ITEM_KEY, key, cas_text_format(&lease->writing, text));
        exchange->racing = lease->request.op == OP_ACQUIRE;
    }
    exchange->request.kv->ops->transact(&exchange->request);
}

static void advance(struct exchange *exchange, const struct cas_record *record, bool written,
                    bool rerouted) {
    struct kv_election *election = exchange->election;
    struct cas_lease *lease = &election->lease;
    struct kv *kv = exchange->request.kv;
    struct instant now = clock_now();
    kv->elections->round_trip_ns =
        min_i64(kv->elections->round_trip_ns, now.boot_ns - lease->sent.boot_ns);
    struct cas_action action = cas_answered(lease, record, written, now);
    kv->slow = now.boot_ns < lease->slow_until_ns;
    if (rerouted) {
        doubt_watch(election);
    }
    if (action.type != CAS_REPLY) {
        transact(exchange, action.type);
        return;
    }
    bool wrote = action.reply.outcome == OUTCOME_YES && lease->writes > 0;
    if (wrote) {
        election->lost_races = 0;
    } else if (exchange->racing && election->lost_races < SPREAD_DOUBLINGS_MAX) {
        election->lost_races++;
    }
    kv_server_answered(kv);
    if (!reply(election, &action)) {
        return;
    }
    if (wrote) {
        stop_watch(election); /* the holder would only see its own writes */
        election->watch_has_ended = false;
    } else {
        start_watch(election);
    }
}

void kv_lease_answered(struct kv_call *call, const struct cas_record *record, bool rerouted) {
    advance((struct exchange *)call, record, false, rerouted);
}

static void on_answered(struct kv_call *call, struct kv_answer *answer) {
    struct exchange *exchange = (struct exchange *)call;
    struct cas_record record = take_record(&answer->found, exchange->election->watch.key);
    if (answer->written) { /* the store need not read what it has written */
        record = call->lease->writing;
        set_version(&record, &answer->found);
    }
    advance(exchange, &record, answer->written, answer->rerouted);
}

static void on_refused(struct kv_call *call, const char *) {
    transact((struct exchange *)call, CAS_READ);
}

static void on_failed(struct kv_call *call, struct store_event *failure) {
    struct kv_election *election = ((struct exchange *)call)->election;
    struct cas_action action = cas_failed(&election->lease, failure->reply.reason);
    failure->reply.outcome = action.reply.outcome;
    failure->reply.sent = action.reply.sent;
    if (!failure->reply.overloaded) {
        doubt_watch(election);
    }
    kv_server_failed(call->kv, failure);
    finish(election, failure);
}

void kv_elections_start(struct kv_elections *elections, struct store_call *call) {
    static const struct kv_caller caller = {
        .answered = on_answered, .refused = on_refused, .failed = on_failed};
    struct kv_election *election = &elections->all[call->request.election];
    struct exchange *exchange = memory_zeroed(1, sizeof *exchange);
    assert(election->exchange == nullptr);
    election->exchange = exchange;
    exchange->election = election;
    exchange->call = call;
    exchange->request = (struct kv_call){.kv = election->watch.kv,
                                         .kind = CALL_LEASE,
                                         .lane = call->lane,
                                         .txn = &exchange->txn,
                                         .lease = &election->lease,
                                         .deadline_ns = call->deadline_ns,
                                         .patience_ns = call->request.patience_ns,
                                         .urgent = call->request.op != OP_ACQUIRE,
                                         .caller = &caller};
    struct cas_action action = cas_submit(&election->lease, &call->request, call->called);
    if (action.type != CAS_REPLY) {
        transact(exchange, action.type);
        return;
    }
    if (action.reply.outcome != OUTCOME_UNSURE) {
        kv_server_answered(election->watch.kv); /* on the watch */
    }
    reply(election, &action);
}

/* --- All elections ---------------------------------------------------------------------------- */

struct kv_elections *kv_elections_create(struct kv *kv) {
    const struct store_setup *setup = &kv->base.setup;
    struct kv_elections *elections =
        memory_zeroed(1, sizeof *elections + setup->election_count * sizeof *elections->all);
    elections->config = (struct cas_config){
        .identity = setup->identity, .ttl_ns = setup->ttl_ns, .token_floor = setup->token_floor};
    elections->round_trip_ns = SPREAD_MAX_NS;
    elections->count = setup->election_count;
    for (size_t i = 0; i < elections->count; i++) {
        struct kv_election *election = &elections->all[i];
        election->watch = (struct kv_watch){
            .kv = kv, .key = setup->elections[i], .saw = on_watch_message, .ended = on_watch_ended};
        election->lease.config = &elections->config;
        timer_init(&election->wake_timer, setup->loop, &kv->base.handles, on_wake_timer, election);
    }
    return elections;
}

void kv_elections_forget(struct kv_elections *elections) {
    for (size_t i = 0; i < elections->count; i++) {
        elections->all[i].lease.first_seen_ns = 0;
    }
}

void kv_elections_close(struct kv_elections *elections) {
    for (size_t i = 0; i < elections->count; i++) {
        timer_close(&elections->all[i].wake_timer);
    }
}

void kv_elections_free(struct kv_elections *elections) {
    for (size_t i = 0; i < elections->count; i++) {
        drop_exchange(&elections->all[i]);
    }
    free(elections);
}
