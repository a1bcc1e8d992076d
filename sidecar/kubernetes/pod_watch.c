#include "kubernetes/pod_watch.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/timer.h"
#include "kubernetes/api.h"
#include "kubernetes/pod.h"
#include "net/backoff.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/*
 * Each round reads the pod, then watches it until the server ends the watch. The read is needed
 * because a watch says nothing about a pod that does not exist.
 */

constexpr int64_t REPLY_TIMEOUT_NS = 5 * NS_PER_S;
constexpr int64_t WATCH_MIN_NS = 240 * NS_PER_S;
constexpr int64_t WATCH_SPREAD_NS = 60 * NS_PER_S;
/* A watch that lasts this long resets the backoff. */
constexpr int64_t WATCH_HEALTHY_NS = 10 * NS_PER_S;
constexpr int64_t OUTAGE_PAUSE_MAX_NS = 10 * NS_PER_S;
/* The first pause after a refusal is short, because the Role may be applied just after the pod. */
constexpr int64_t REFUSED_PAUSE_FIRST_NS = 5 * NS_PER_S;
constexpr int64_t REFUSED_PAUSE_MAX_NS = 300 * NS_PER_S;
constexpr int QUIET_FAILURES = 6; /* in a row, before an outage is logged */
constexpr int PATH_SIZE = KUBE_NAMESPACE_MAX + KUBE_NAME_MAX + 128;

#define OUTAGE_ADVICE "check that the network policy lets this pod reach the API server"
#define NAME_ADVICE "set GAVEL_IDENTITY from the field metadata.name"

struct pod_watch {
    void (*changed)(void *context, enum pod_state state);
    void *context;
    struct open_handles handles;
    struct kube_api *api; /* NULL: there is no way to ask; `problem` says why */

    char namespace_[KUBE_NAMESPACE_MAX + 1];
    struct pod_id pod;                  /* the uid is empty until the pod is known to exist */
    char other_name[KUBE_NAME_MAX + 1]; /* to try if `pod` does not exist; empty: none */

    bool reported;
    enum pod_state state;
    struct timer first; /* limits the wait for the first state */

    struct rest_call *stream; /* NULL: none */
    int64_t stream_ns;        /* BOOTTIME of its start */
    struct timer next;        /* starts a round */
    struct backoff backoff;
    int64_t refused_pause_ns; /* 0: the server has not refused since the last event */
    struct error problem;     /* the last one */
    const char *warned;       /* the advice of the last warning; NULL: none since the last event */
};

/* --- Reports ---------------------------------------------------------------------------------- */

/* Call this last, because the callback may close the watch. */
static void report(struct pod_watch *watch, enum pod_state state) {
    static const char *const names[] = {
        [POD_UNREADY] = "unready", [POD_READY] = "ready", [POD_TERMINATING] = "terminating"};
    if (watch->reported && state == watch->state) {
        return;
    }
    watch->reported = true;
    watch->state = state;
    timer_stop(&watch->first);
    if (state != POD_UNKNOWN) {
        log_event(LOG_INFO, "pod-changed", LOG_TEXT("pod", watch->pod.name),
                  LOG_TEXT("state", names[state]));
    }
    watch->changed(watch->context, state);
}

static void warn(struct pod_watch *watch, const char *advice) {
    if (watch->warned == nullptr || strcmp(watch->warned, advice) != 0) {
        watch->warned = advice;
        log_event(LOG_WARN, "pod-unknown", LOG_TEXT("pod", watch->pod.name),
                  LOG_TEXT("problem", watch->problem.text), LOG_TEXT("comment", advice));
    }
}

static void on_first_due(struct timer *timer) {
    struct pod_watch *watch = timer->context;
    if (watch->api != nullptr) {
        warn(watch, OUTAGE_ADVICE);
    }
    report(watch, POD_UNKNOWN);
}

static void stop_stream(struct pod_watch *watch) {
    if (watch->stream != nullptr) {
        rest_cancel(watch->stream);
        watch->stream = nullptr;
    }
}

static void report_terminating(struct pod_watch *watch) {
    stop_stream(watch);
    timer_stop(&watch->next);
    report(watch, POD_TERMINATING);
}

/* --- Failures --------------------------------------------------------------------------------- */

static void retry_soon(struct pod_watch *watch, int64_t min_ns) {
    int64_t pause_ns = backoff_fail(&watch->backoff, OUTAGE_PAUSE_MAX_NS);
    pause_ns = pause_ns > min_ns ? pause_ns : min_ns;
    timer_start_after(&watch->next,
                      pause_ns < REFUSED_PAUSE_MAX_NS ? pause_ns : REFUSED_PAUSE_MAX_NS);
}

/* The last state would never be corrected, so it is given up. */
static void retry_rarely(struct pod_watch *watch, const char *advice) {
    int64_t pause_ns =
        watch->refused_pause_ns > 0 ? 2 * watch->refused_pause_ns : REFUSED_PAUSE_FIRST_NS;
    watch->refused_pause_ns = pause_ns < REFUSED_PAUSE_MAX_NS ? pause_ns : REFUSED_PAUSE_MAX_NS;
    timer_start_after(&watch->next, watch->refused_pause_ns);
    warn(watch, advice);
    report(watch, POD_UNKNOWN);
}

static void handle_failure(struct pod_watch *watch, const struct rest_reply *reply) {
    watch->problem = reply->problem;
    if (reply->status == 403) {
        retry_rarely(watch, "--follow-pod needs the rights to get and watch pods; add them to the "
                            "Role. Until then this pod counts as ready");
        return;
    }
    retry_soon(watch, reply->pause_ns);
    if (reply->status == 401) {
        warn(watch, "the API server refuses this pod's token, as it does once the pod is deleted");
    } else if (watch->backoff.failures > QUIET_FAILURES) {
        warn(watch, OUTAGE_ADVICE);
    }
    if (reply->status == 401 && !watch->reported) {
        report(watch, POD_UNKNOWN);
    }
}

/* --- The pod ---------------------------------------------------------------------------------- */

static bool is_ready(const json_t *pod) {
    const json_t *conditions = json_object_get(json_object_get(pod, "status"), "conditions");
    for (size_t i = 0; i < json_array_size(conditions); i++) {
        const json_t *condition = json_array_get(conditions, i);
        if (strcmp(rest_text(condition, "type"), "Ready") == 0) {
            return strcmp(rest_text(condition, "status"), "True") == 0;
        }
    }
    return false;
}

/* POD_UNKNOWN: the object is no pod of our name. */
static enum pod_state read_state(struct pod_watch *watch, const json_t *pod) {
    const json_t *metadata = json_object_get(pod, "metadata");
    const char *uid = rest_text(metadata, "uid");
    if (strcmp(rest_text(metadata, "name"), watch->pod.name) != 0 || uid[0] == '\0' ||
        strlen(uid) >= sizeof watch->pod.uid) {
        return POD_UNKNOWN;
    }
    if (watch->pod.uid[0] == '\0') {
        memcpy(watch->pod.uid, uid, strlen(uid) + 1);
    }
    /* A StatefulSet gives the name of a deleted pod to its replacement. */
    if (strcmp(uid, watch->pod.uid) != 0 || rest_text(metadata, "deletionTimestamp")[0] != '\0') {
        return POD_TERMINATING;
    }
    return is_ready(pod) ? POD_READY : POD_UNREADY;
}

/* --- The watch -------------------------------------------------------------------------------- */

static void on_event(void *context, const json_t *event) {
    struct pod_watch *watch = context;
    enum pod_state state = read_state(watch, json_object_get(event, "object"));
    if (state == POD_UNKNOWN) {
        return; /* an error; the server ends the watch after it */
    }
    if (state == POD_TERMINATING || strcmp(rest_text(event, "type"), "DELETED") == 0) {
        report_terminating(watch);
        return;
    }
    timer_stop(&watch->next);
    watch->refused_pause_ns = 0;
    watch->warned = nullptr;
    report(watch, state);
}

static void on_stream_ended(void *context, const struct rest_reply *reply) {
    struct pod_watch *watch = context;
    watch->stream = nullptr;
    if (clock_now().boot_ns - watch->stream_ns >= WATCH_HEALTHY_NS) {
        watch->backoff.failures = 0;
    }
    if (rest_failed(reply)) {
        handle_failure(watch, reply);
    } else {
        retry_soon(watch, 0);
    }
}

static void start_stream(struct pod_watch *watch) {
    char path[PATH_SIZE];
    /* A quiet pod sends no events, so a connection that dies silently goes unnoticed this long. */
    int64_t length_ns = WATCH_MIN_NS + backoff_spread(WATCH_SPREAD_NS);
    snprintf(path, sizeof path,
             "/api/v1/namespaces/%s/pods?watch=1&fieldSelector=metadata.name%%3D%s"
             "&timeoutSeconds=%" PRId64,
             watch->namespace_, watch->pod.name, length_ns / NS_PER_S);
    watch->stream_ns = clock_now().boot_ns;
    struct rest_request request = {.method = "GET",
                                   .path = path,
                                   .deadline_ns = watch->stream_ns + REPLY_TIMEOUT_NS,
                                   .message = on_event,
                                   .silence_ns = length_ns + REPLY_TIMEOUT_NS,
                                   .done = on_stream_ended,
                                   .context = watch};
    watch->stream = kube_api_send(watch->api, &request);
    /* A watch begins with the pod as it is. If not, the pod has just gone or a proxy buffers. */
    timer_start_after(&watch->next, 2 * REPLY_TIMEOUT_NS);
}

/* --- The read --------------------------------------------------------------------------------- */

static void handle_missing(struct pod_watch *watch, const struct rest_reply *reply) {
    if (watch->pod.uid[0] != '\0') {
        report_terminating(watch);
    } else if (watch->other_name[0] != '\0') {
        memcpy(watch->pod.name, watch->other_name, sizeof watch->pod.name);
        watch->other_name[0] = '\0';
        timer_start_after(&watch->next, 0);
    } else {
        watch->problem = reply->problem;
        retry_rarely(watch,
                     "--follow-pod cannot find this pod, so it counts as ready; " NAME_ADVICE);
    }
}

static void on_read(void *context, const struct rest_reply *reply) {
    struct pod_watch *watch = context;
    if (reply->status == 404 && strcmp(rest_text(reply->json, "reason"), "NotFound") == 0) {
        handle_missing(watch, reply);
        return;
    }
    if (rest_failed(reply)) {
        handle_failure(watch, reply);
        return;
    }
    enum pod_state state = read_state(watch, reply->json);
    if (state == POD_UNKNOWN) {
        handle_failure(watch, &(struct rest_reply){.problem = {"the reply is not this pod"}});
    } else if (state == POD_TERMINATING) {
        report_terminating(watch);
    } else {
        start_stream(watch);
        if (watch->refused_pause_ns == 0) { /* or a Role without "watch" would make it flap */
            report(watch, state);
        }
    }
}

static void on_round_due(struct timer *timer) {
    struct pod_watch *watch = timer->context;
    char path[PATH_SIZE];
    stop_stream(watch);
    snprintf(path, sizeof path, "/api/v1/namespaces/%s/pods/%s", watch->namespace_,
             watch->pod.name);
    struct rest_request request = {.method = "GET",
                                   .path = path,
                                   .deadline_ns = clock_now().boot_ns + REPLY_TIMEOUT_NS,
                                   .done = on_read,
                                   .context = watch};
    kube_api_send(watch->api, &request);
}

/* --- Create and close ------------------------------------------------------------------------- */

static bool find_name(struct pod_watch *watch, const char *identity) {
    char host[KUBE_NAME_MAX + 1] = "";
    if (pod_from_token(&watch->pod)) {
        return true;
    }
    if (gethostname(host, sizeof host - 1) != 0 || !kube_is_object_name(host)) {
        host[0] = '\0';
    }
    const char *name = kube_is_object_name(identity) ? identity : host;
    memcpy(watch->pod.name, name, strlen(name) + 1);
    if (strcmp(name, host) != 0) {
        memcpy(watch->other_name, host, sizeof host);
    }
    if (name[0] == '\0') {
        error_set(&watch->problem, "the identity \"%s\" cannot name a pod; " NAME_ADVICE, identity);
    }
    return name[0] != '\0';
}

static void on_closed(void *context) {
    struct pod_watch *watch = context;
    if (watch->api != nullptr) {
        kube_api_free(watch->api);
    }
    free(watch);
}

struct pod_watch *pod_watch_create(uv_loop_t *loop, const char *identity,
                                   void (*changed)(void *context, enum pod_state state),
                                   void *context) {
    struct pod_watch *watch = memory_zeroed(1, sizeof *watch);
    struct kube_api_setup setup = {.loop = loop, .handles = &watch->handles};
    struct origin server;
    watch->changed = changed;
    watch->context = context;
    watch->handles = (struct open_handles){.empty = on_closed, .context = watch};
    timer_init(&watch->first, loop, &watch->handles, on_first_due, watch);
    timer_init(&watch->next, loop, &watch->handles, on_round_due, watch);
    watch->first.input_first = watch->next.input_first = true;
    /* The address first: outside a pod, that is the problem to report. */
    if (pod_api_server(&server, &watch->problem) && find_name(watch, identity) &&
        pod_namespace(watch->namespace_, &watch->problem)) {
        watch->api = kube_api_create(&setup, &watch->problem);
    }
    if (watch->api == nullptr) {
        warn(watch, "--follow-pod needs a pod with a service account token; without one, this "
                    "replica counts as ready");
        timer_start_after(&watch->first, 0);
    } else {
        error_set(&watch->problem, "no reply from %s", kube_api_address(watch->api));
        timer_start_after(&watch->first, REPLY_TIMEOUT_NS);
        timer_start_after(&watch->next, 0);
    }
    return watch;
}

void pod_watch_close(struct pod_watch *watch) {
    watch->handles.closing = true;
    if (watch->api != nullptr) {
        kube_api_close(watch->api);
    }
    timer_close(&watch->first);
    timer_close(&watch->next);
}
