#include "store/cas/kv_rest.h"

#include "base/clock.h"

#define WATCH_SEND_NS (10 * NS_PER_S)
#define WATCH_SILENCE_NS (60 * NS_PER_S)

struct rest_request kv_rest_request(struct kv_call *call,
                                    void (*done)(void *call, const struct rest_reply *reply)) {
    return (struct rest_request){.deadline_ns = call->deadline_ns,
                                 .patience_ns = call->patience_ns,
                                 .urgent = call->urgent,
                                 .done = done,
                                 .context = call};
}

void kv_rest_failed(struct kv_call *call, const struct rest_reply *reply) {
    struct store_event failure = {.type = STORE_REPLY};
    cas_describe_failure(&failure, reply);
    kv_failed(call, &failure);
}

static void on_watch_ended(void *watch, const struct rest_reply *reply) {
    kv_watch_ended(watch, reply->denied);
}

struct rest_request kv_rest_watch(struct kv_watch *watch,
                                  void (*message)(void *watch, const json_t *json)) {
    return (struct rest_request){.deadline_ns = clock_now().boot_ns + WATCH_SEND_NS,
                                 .fresh = true,
                                 .message = message,
                                 .silence_ns = WATCH_SILENCE_NS,
                                 .done = on_watch_ended,
                                 .context = watch};
}

void kv_rest_cancel(void *stream) {
    rest_cancel(stream);
}
