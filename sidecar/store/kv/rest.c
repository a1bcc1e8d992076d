#include "store/kv/rest.h"

#include "base/clock.h"
#include "base/text.h"
#include "store/kv/cas_lease.h"

#include <string.h>

constexpr int64_t LOCKS_WATCH_SEND_NS = 10 * NS_PER_S;
constexpr int64_t LOCKS_WATCH_SILENCE_NS = 60 * NS_PER_S;
constexpr int64_t VERSION_TIMEOUT_NS = 2 * NS_PER_S;
constexpr int HTTP_GONE = 410; /* the watch has named a version that is too old */

/* --- Transactions ----------------------------------------------------------------------------- */

static bool is_pressing(void *call) {
    return cas_is_pressing(((struct kv_call *)call)->lease);
}

static bool is_obsolete(void *call) {
    return cas_write_is_obsolete(((struct kv_call *)call)->lease);
}

struct rest_request kv_rest_request(struct kv_call *call,
                                    void (*done)(void *call, const struct rest_reply *reply)) {
    struct rest_request request = {.deadline_ns = call->deadline_ns,
                                   .patience_ns = call->patience_ns,
                                   .urgent = call->urgent,
                                   /* Members and named locks back off by themselves. */
                                   .backs_off =
                                       call->lane != LANE_ADVICE && call->kind != CALL_LOCKS,
                                   .done = done,
                                   .context = call};
    if (call->kind == CALL_LEASE) {
        request.yields = !call->urgent;
        request.is_pressing = is_pressing;
        request.is_obsolete = kv_items_are_empty(&call->txn->changes) ? nullptr : is_obsolete;
    }
    return request;
}

struct store_event kv_rest_failure(const struct rest_reply *reply) {
    bool refused = reply->refused || !rest_failed(reply);
    const char *text = rest_failed(reply) ? reply->problem.text : KV_UNEXPECTED_REPLY;
    struct store_event failure = {
        .reply = {.reason = refused ? REASON_STORE_REFUSED : REASON_STORE_UNREACHABLE,
                  .overloaded = reply->overloaded,
                  .denied = reply->denied}};
    text_copy_printable(failure.text, sizeof failure.text, text, strlen(text));
    return failure;
}

void kv_rest_failed(struct kv_call *call, const struct rest_reply *reply) {
    struct store_event failure = kv_rest_failure(reply);
    if (reply->withdrawn) { /* by is_obsolete() */
        kv_refused(call, failure.text);
    } else {
        kv_failed(call, &failure);
    }
}

/* --- Watches ---------------------------------------------------------------------------------- */

static void end_election_watch(struct kv_watch *watch, const char *refusal) {
    if (refusal != nullptr) {
        store_status_not_listening(watch->kv->base.setup.status, LOG_WARN, watch->key, refusal);
    }
    kv_watch_ended(watch, refusal != nullptr);
}

static void on_watch_ended(void *context, const struct rest_reply *reply) {
    struct kv_watch *watch = context;
    if (watch->key == nullptr) {
        kv_watch_ended(watch, reply->denied);
    } else {
        bool refused = reply->refused && reply->status != HTTP_GONE;
        end_election_watch(watch, refused ? reply->problem.text : nullptr);
    }
}

struct rest_request kv_rest_watch(struct kv_watch *watch,
                                  void (*message)(void *watch, const json_t *json)) {
    int64_t ttl_ns = watch->kv->base.setup.ttl_ns;
    bool locks = watch->key == nullptr;
    /* A leader writes three times per ttl, so a long silence often means a dead connection. */
    return (struct rest_request){.deadline_ns =
                                     clock_now().boot_ns + (locks ? LOCKS_WATCH_SEND_NS : ttl_ns),
                                 .fresh = locks || watch->kv->slow,
                                 .message = message,
                                 .silence_ns = locks ? LOCKS_WATCH_SILENCE_NS : 2 * ttl_ns,
                                 .done = on_watch_ended,
                                 .context = watch};
}

void kv_rest_watch_failed(struct kv_watch *watch, const char *refusal) {
    rest_cancel(watch->stream);
    if (watch->key == nullptr) {
        kv_watch_ended(watch, false);
    } else {
        end_election_watch(watch, refusal);
    }
}

void kv_rest_cancel(void *stream) {
    rest_cancel(stream);
}

struct rest_request kv_rest_version(struct kv *kv,
                                    void (*done)(void *kv, const struct rest_reply *reply)) {
    return (struct rest_request){.method = "GET",
                                 .path = "/version",
                                 .deadline_ns = clock_now().boot_ns + VERSION_TIMEOUT_NS +
                                                kv->base.setup.ttl_ns,
                                 .fresh = kv->slow,
                                 .done = done,
                                 .context = kv};
}
