#include "kubernetes/label.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/timer.h"
#include "kubernetes/api.h"
#include "kubernetes/pod.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int64_t CORRECT_EVERY_NS = 10 * NS_PER_S;
constexpr int64_t FIRST_RETRY_NS = 500 * NS_PER_MS;
constexpr int64_t PATCH_TIMEOUT_NS = 5 * NS_PER_S;
constexpr int64_t REMOVAL_WAIT_NS = 250 * NS_PER_MS; /* from the end of leadership */
constexpr int FAILED_LOG_EVERY_MS = 60000;
constexpr int WORD_MAX = 63;
#define WORD_SHAPE "1 to 63 letters, digits, '-', '_' or '.', with a letter or digit at both ends"

/* The patches of one pod. Only one is in flight at a time, so that they take effect in order. */
struct patcher {
    struct label *label;
    char pod[HOLDER_MAX];
    bool in_flight;
    bool found; /* a patch of our own pod has succeeded */
    bool sets;  /* the last patch sets the label, rather than removing it */
    struct timer timer;
    int64_t retry_ns; /* 0: the last patch succeeded */
    struct log_limit failed_limit;
};

struct label {
    char *key;
    const char *value; /* in the memory of `key` */
    char namespace_[KUBE_NAMESPACE_MAX + 1];
    struct kube_api *api;
    struct open_handles handles;
    uint32_t *warnings;

    bool leads;
    bool logged_set;              /* the last success on our pod was label-set */
    char last_holder[HOLDER_MAX]; /* another pod that may still have the label; empty: none */
    struct patcher own, other;

    int64_t wait_until_ns; /* BOOTTIME until which a release waits for the removal */
    struct timer wait;
    void (*waiter)(void *context); /* NULL: none */
    void *waiter_context;
};

/* --- KEY=VALUE -------------------------------------------------------------------------------- */

static bool is_word(const char *text) {
    size_t length = strlen(text);
    for (size_t i = 0; i < length; i++) {
        bool inside = i > 0 && i < length - 1;
        if (!isalnum((unsigned char)text[i]) && !(inside && strchr("-_.", text[i]) != nullptr)) {
            return false;
        }
    }
    return length > 0 && length <= WORD_MAX;
}

/* Ends `text` at the first separator and returns the rest. NULL: there is none. */
static char *split(char *text, char separator) {
    char *found = strchr(text, separator);
    if (found != nullptr) {
        *found++ = '\0';
    }
    return found;
}

bool label_check(const char *text, struct error *error) {
    char *key = memory_text(text);
    const char *value = split(key, '=');
    const char *name = split(key, '/');
    const char *problem = nullptr;
    if (value == nullptr) {
        problem = "is not a label; use KEY=VALUE, such as role=leader";
    } else if (name != nullptr && !kube_is_object_name(key)) {
        problem = "has an invalid prefix; use a lowercase DNS name, as in example.com/role=leader";
    } else if (!is_word(name != nullptr ? name : key)) {
        problem = "has an invalid key; use " WORD_SHAPE;
    } else if (!is_word(value)) {
        problem = "has an invalid value; use " WORD_SHAPE;
    }
    free(key);
    if (problem != nullptr) {
        error_set(error, "%s", problem);
    }
    return problem == nullptr;
}

/* --- Patches ---------------------------------------------------------------------------------- */

/* The status subresource accepts labels too, and the right to it cannot change what a pod runs. */
static void send_patch(struct patcher *patcher, bool sets,
                       void (*done)(void *context, const struct rest_reply *reply)) {
    struct label *label = patcher->label;
    char path[sizeof "/api/v1/namespaces//pods//status" + KUBE_NAMESPACE_MAX + HOLDER_MAX];
    assert(!patcher->in_flight && kube_is_object_name(patcher->pod));
    snprintf(path, sizeof path, "/api/v1/namespaces/%s/pods/%s/status", label->namespace_,
             patcher->pod);
    struct rest_request request = {.method = "PATCH",
                                   .path = path,
                                   .body = json_pack("{s:{s:{s:s?}}}", "metadata", "labels",
                                                     label->key, sets ? label->value : nullptr),
                                   .content_type = KUBE_MERGE_PATCH,
                                   .deadline_ns = clock_now().boot_ns + PATCH_TIMEOUT_NS,
                                   .done = done,
                                   .context = patcher};
    if (request.body == nullptr) {
        abort(); /* out of memory */
    }
    patcher->in_flight = true;
    patcher->sets = sets;
    timer_stop(&patcher->timer);
    kube_api_send(label->api, &request);
}

static void record_success(struct patcher *patcher) {
    patcher->retry_ns = 0;
    log_event(LOG_INFO, patcher->sets ? "label-set" : "label-removed",
              LOG_TEXT("pod", patcher->pod), LOG_TEXT("key", patcher->label->key));
}

static const char *advice(const struct patcher *patcher, int status) {
    if (patcher->found && (status == 401 || status == 404)) {
        return "this pod or its service account was probably deleted";
    }
    switch (status) {
    case 0:
        return "check that the network policy lets this pod reach the API server";
    case 403:
        return "--leader-label needs the right to patch pods/status";
    case 404:
        return "--identity must be this pod's name; set GAVEL_IDENTITY from the field "
               "metadata.name";
    default:
        return "the label may be wrong until a retry succeeds";
    }
}

static void retry_later(struct patcher *patcher, const struct rest_reply *reply) {
    uint64_t suppressed;
    if (log_allow(&patcher->failed_limit, FAILED_LOG_EVERY_MS, &suppressed)) {
        log_event(LOG_WARN, "label-failed", LOG_TEXT("pod", patcher->pod),
                  LOG_TEXT("namespace", patcher->label->namespace_),
                  LOG_TEXT("op", patcher->sets ? "set" : "remove"),
                  LOG_TEXT("problem", reply->problem.text),
                  LOG_TEXT("comment", advice(patcher, reply->status)),
                  LOG_NUMBER("suppressed", suppressed));
    }
    int64_t delay_ns = patcher->retry_ns > 0 ? 2 * patcher->retry_ns : FIRST_RETRY_NS;
    if (delay_ns < reply->pause_ns) {
        delay_ns = reply->pause_ns;
    }
    patcher->retry_ns = delay_ns < CORRECT_EVERY_NS ? delay_ns : CORRECT_EVERY_NS;
    timer_start_after(&patcher->timer, patcher->retry_ns);
}

/* --- The release waits for the removal -------------------------------------------------------- */

static void end_wait(struct label *label) {
    void (*waiter)(void *context) = label->waiter;
    label->waiter = nullptr;
    label->wait_until_ns = 0;
    timer_stop(&label->wait);
    if (waiter != nullptr) {
        waiter(label->waiter_context);
    }
}

static void on_wait_timeout(struct timer *timer) {
    end_wait(timer->context);
}

bool label_await_removal(struct label *label, int64_t timeout_ns, void (*done)(void *context),
                         void *context) {
    assert(label->waiter == nullptr);
    int64_t left_ns = label->wait_until_ns - clock_now().boot_ns;
    if (left_ns <= 0 || timeout_ns <= 0) {
        return false;
    }
    label->waiter = done;
    label->waiter_context = context;
    timer_start_after(&label->wait, left_ns < timeout_ns ? left_ns : timeout_ns);
    return true;
}

/* --- Our own pod ------------------------------------------------------------------------------ */

static void on_own_patched(void *context, const struct rest_reply *reply) {
    struct patcher *own = context;
    struct label *label = own->label;
    own->in_flight = false;
    if (rest_failed(reply)) {
        *label->warnings |= WARNING_LABEL_FAILED;
        retry_later(own, reply);
    } else {
        *label->warnings &= ~(uint32_t)WARNING_LABEL_FAILED;
        own->found = true;
        if (own->sets != label->logged_set || own->retry_ns > 0) {
            label->logged_set = own->sets;
            record_success(own);
        }
        /* A late request, ours or another sidecar's, may still change the label. */
        timer_start_after(&own->timer, CORRECT_EVERY_NS);
    }
    if (own->sets != label->leads) {
        send_patch(own, label->leads, on_own_patched);
    } else if (!label->leads) {
        end_wait(label);
    }
}

static void patch_own(struct label *label) {
    if (!label->own.in_flight) {
        send_patch(&label->own, label->leads, on_own_patched);
    }
}

static void on_own_due(struct timer *timer) {
    patch_own(timer->context);
}

/* --- The pod of the last holder --------------------------------------------------------------- */

static void on_other_patched(void *context, const struct rest_reply *reply) {
    struct patcher *other = context;
    other->in_flight = false;
    if (reply->status == 404) { /* the pod is gone, or the holder was not a pod */
        other->retry_ns = 0;
    } else if (rest_failed(reply)) {
        retry_later(other, reply);
        return;
    } else {
        record_success(other);
    }
    if (strcmp(other->pod, other->label->last_holder) == 0) {
        other->label->last_holder[0] = '\0';
    } else { /* yet another pod has led in the meantime */
        timer_start_after(&other->timer, 0);
    }
}

static void patch_other(struct label *label) {
    if (label->leads && label->last_holder[0] != '\0' && !label->other.in_flight) {
        memcpy(label->other.pod, label->last_holder, HOLDER_MAX);
        send_patch(&label->other, false, on_other_patched);
    }
}

static void on_other_due(struct timer *timer) {
    patch_other(timer->context);
}

/* --- Create, update, close -------------------------------------------------------------------- */

void label_update(struct label *label, const struct view *view) {
    /* Anyone who can write to the store chooses this text, and it becomes part of a path. */
    if (kube_is_object_name(view->holder)) {
        memcpy(label->last_holder, view->holder, HOLDER_MAX);
    }
    bool leads = view->state == STATE_LEADER;
    if (leads != label->leads) {
        label->leads = leads;
        label->wait_until_ns = leads ? 0 : clock_now().boot_ns + REMOVAL_WAIT_NS;
        patch_own(label);
        patch_other(label);
    }
}

static void on_closed(void *context) {
    struct label *label = context;
    kube_api_free(label->api);
    free(label->key);
    free(label);
}

struct label *label_create(uv_loop_t *loop, const char *text, const char *pod, uint32_t *warnings,
                           struct error *error) {
    assert(strchr(text, '=') != nullptr && strlen(pod) < HOLDER_MAX);
    struct label *label = memory_zeroed(1, sizeof *label);
    struct kube_api_setup setup = {.loop = loop, .handles = &label->handles};
    struct origin server;
    struct error why;
    label->handles = (struct open_handles){.empty = on_closed, .context = label};
    /* The address first: outside a pod, that is the error to report. */
    if (pod_api_server(&server, &why) && pod_namespace(label->namespace_, &why)) {
        label->api = kube_api_create(&setup, &why);
    }
    if (label->api == nullptr) {
        error_set(error, "--leader-label needs a pod with a service account token: %s", why.text);
        free(label);
        return nullptr;
    }
    label->warnings = warnings;
    label->key = memory_text(text);
    label->value = split(label->key, '=');
    label->own.label = label->other.label = label;
    memcpy(label->own.pod, pod, strlen(pod) + 1);
    timer_init(&label->own.timer, loop, &label->handles, on_own_due, label);
    timer_init(&label->other.timer, loop, &label->handles, on_other_due, label);
    timer_init(&label->wait, loop, &label->handles, on_wait_timeout, label);
    patch_own(label); /* the label outlives a restart of the container */
    return label;
}

void label_close(struct label *label) {
    label->handles.closing = true;
    kube_api_close(label->api);
    timer_close(&label->own.timer);
    timer_close(&label->other.timer);
    timer_close(&label->wait);
}
