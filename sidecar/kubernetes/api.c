#include "kubernetes/api.h"

#include "base/clock.h"
#include "base/conceal.h"
#include "base/log.h"
#include "base/memory.h"
#include "kubernetes/pod.h"
#include "net/tls.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int64_t TOKEN_AGE_MAX_NS = 60 * NS_PER_S;
constexpr int64_t REFUSED_PAUSE_NS = 2 * NS_PER_S;
constexpr int FAILED_LOG_EVERY_MS = 60000;
constexpr int PATH_SIZE = 600;

/* What the thread has read; NULL: not wanted, or `error` says why not. */
struct reading {
    bool wants_tls;
    char *authorization;
    struct tls *tls;
    struct error error;
};

struct kube_api {
    struct kube_api_setup setup;
    struct origin server;
    struct rest *rest;
    struct rest_target target;
    char *authorization; /* NULL: no token is sent */
    struct tls *pod_tls; /* NULL: the server is not the pod's */
    struct error no_token_advice;
    bool closing;

    uv_work_t work;
    struct reading *reading; /* NULL: the thread is not running */
    int64_t read_ns;         /* BOOTTIME at which it last started */
    struct log_limit failed_limit;
};

/* --- Reading the token and the CA again ------------------------------------------------------- */

static void on_work(uv_work_t *work) {
    struct reading *reading = ((struct kube_api *)work->data)->reading;
    reading->authorization = pod_authorization(&reading->error);
    if (reading->wants_tls) {
        reading->tls = pod_tls(&reading->error);
    }
}

static void on_read(uv_work_t *work, int) {
    struct kube_api *api = work->data;
    struct reading *reading = api->reading;
    uint64_t suppressed;
    if (reading->authorization != nullptr) {
        memory_free_secret(api->authorization);
        api->target.authorization = api->authorization = reading->authorization;
        api->target.generation++;
    }
    if (reading->tls != nullptr) {
        tls_replace(api->pod_tls, reading->tls);
    }
    if (reading->error.text[0] != '\0' &&
        log_allow(&api->failed_limit, FAILED_LOG_EVERY_MS, &suppressed)) {
        log_event(LOG_ERROR, "reload-failed", LOG_TEXT("error", reading->error.text),
                  LOG_TEXT("comment", "the old contents stay in use"),
                  LOG_NUMBER("suppressed", suppressed));
    }
    free(reading);
    api->reading = nullptr;
    if (!api->closing) {
        rest_hold(api->rest, false);
    }
    handles_remove(api->setup.handles);
}

static void read_files(struct kube_api *api, bool tls) {
    if (api->reading != nullptr) {
        return;
    }
    api->reading = memory_zeroed(1, sizeof *api->reading);
    api->reading->wants_tls = tls;
    api->read_ns = clock_now().boot_ns;
    api->work.data = api;
    handles_add(api->setup.handles);
    int status = uv_queue_work(api->setup.loop, &api->work, on_work, on_read);
    assert(status == 0);
}

/* --- Errors ----------------------------------------------------------------------------------- */

static const char *advice(const struct kube_api *api, const struct rest_attempt *attempt,
                          const char *message) {
    int status = attempt->http->status;
    if (rest_tls_advice(attempt)[0] != '\0') {
        return rest_tls_advice(attempt);
    }
    if (status == 401 || strstr(message, "system:anonymous") != nullptr) {
        return api->authorization != nullptr
                   ? "; the service account's token has expired or is not valid here, or "
                     "its pod or account was deleted"
                   : api->no_token_advice.text;
    }
    if (status == 403 && strstr(message, " cannot ") != nullptr) {
        return "; check the Role, its RoleBinding and the namespace";
    }
    if (status == 429) {
        return "; the API server throttles this service account";
    }
    return status < 500 && message[0] == '\0' ? "; is this a Kubernetes API server?" : "";
}

static void explain_status(const struct kube_api *api, const struct rest_attempt *attempt,
                           struct rest_reply *reply) {
    int status = reply->status;
    char *message = memory_text(rest_text(reply->json, "message"));
    if (api->authorization != nullptr) {
        conceal(message, strrchr(api->authorization, ' ') + 1);
    }
    error_set(&reply->problem, "HTTP %d: %.400s%s", status,
              message[0] != '\0' ? message : api->server.text, advice(api, attempt, message));
    free(message);
    reply->refused = status <= 500;
    reply->denied = status == 401 || status == 403;
    reply->overloaded = status == 429;
    /* Behind a Service, a new connection may reach an API server that still has its etcd. */
    reply->wrong_server = status >= 500 && attempt->http->retry_after_s == 0;
    bool expected =
        status == 409 || (status == 404 && strcmp(attempt->request->method, "POST") != 0);
    if (attempt->http->retry_after_s > 0 && !expected) {
        reply->pause_ns = attempt->http->retry_after_s * NS_PER_S;
    } else if (status < 500 && !expected) {
        reply->pause_ns = REFUSED_PAUSE_NS;
    }
}

/* rest_setup.inspect */
static bool inspect(void *context, const struct rest_attempt *attempt, struct rest_reply *reply) {
    struct kube_api *api = context;
    bool complete = reply->json != nullptr || attempt->request->message != nullptr;
    if (attempt->http->error != nullptr) {
        error_set(&reply->problem, "API server %s: %s: %s%s", api->server.text,
                  attempt->request->method, attempt->http->error,
                  api->pod_tls == nullptr ? rest_tls_advice(attempt) : "");
    } else if ((reply->status != 200 && reply->status != 201) || !complete) {
        explain_status(api, attempt, reply);
    }
    bool new_token = reply->status == 401 && api->server.tls;
    bool new_ca = attempt->http->untrusted && api->pod_tls != nullptr;
    if (attempt->number > 1 || !(new_token || new_ca)) {
        return false;
    }
    if (!attempt->outdated) {
        read_files(api, new_ca);
        rest_hold(api->rest, true);
    }
    return true;
}

/* --- Requests --------------------------------------------------------------------------------- */

struct rest_call *kube_api_send(struct kube_api *api, const struct rest_request *request) {
    char path[PATH_SIZE];
    struct rest_request sent = *request;
    int64_t now_ns = clock_now().boot_ns;
    if (api->authorization != nullptr && now_ns - api->read_ns > TOKEN_AGE_MAX_NS) {
        read_files(api, api->pod_tls != nullptr);
    }
    if (request->body !=
        nullptr) { /* or the server would try for a minute after we have given up */
        int64_t left_ns = request->deadline_ns - now_ns;
        int length = snprintf(path, sizeof path, "%s%ctimeout=%" PRId64 "s", request->path,
                              strchr(request->path, '?') != nullptr ? '&' : '?',
                              left_ns > 0 ? (left_ns + NS_PER_S - 1) / NS_PER_S : 1);
        assert(length < PATH_SIZE);
        sent.path = path;
    }
    return rest_send(api->rest, &sent);
}

const char *kube_api_address(const struct kube_api *api) {
    return api->server.text;
}

/* --- Create and close ------------------------------------------------------------------------- */

static bool find_server(struct kube_api *api, struct error *error) {
    if (api->setup.server != nullptr) {
        struct error why = {"gavel sends no token without TLS"};
        api->server = *api->setup.server;
        api->authorization = api->server.tls ? pod_authorization(&why) : nullptr;
        error_set(&api->no_token_advice,
                  "; the server wants a token or a client certificate (%.300s)", why.text);
        return true;
    }
    if (!pod_api_server(&api->server, error)) {
        return false;
    }
    api->authorization = pod_authorization(error);
    api->pod_tls = api->authorization != nullptr ? pod_tls(error) : nullptr;
    return api->pod_tls != nullptr;
}

struct kube_api *kube_api_create(const struct kube_api_setup *setup, struct error *error) {
    struct kube_api *api = memory_zeroed(1, sizeof *api);
    api->setup = *setup;
    if (!find_server(api, error) || (api->server.tls && !http_client_check_https(error))) {
        kube_api_free(api);
        return nullptr;
    }
    api->read_ns = clock_now().boot_ns;
    api->target = (struct rest_target){.base = api->server.text,
                                       .authorization = api->authorization,
                                       .header = "Accept: application/json"};
    struct rest_setup rest = {.loop = setup->loop,
                              .handles = setup->handles,
                              .tls = api->pod_tls != nullptr ? api->pod_tls : setup->tls,
                              .target = &api->target,
                              .inspect = inspect,
                              .context = api};
    api->rest = rest_create(&rest);
    return api;
}

void kube_api_close(struct kube_api *api) {
    api->closing = true;
    rest_close(api->rest);
}

void kube_api_free(struct kube_api *api) {
    assert(api->reading == nullptr);
    if (api->rest != nullptr) {
        rest_free(api->rest);
    }
    memory_free_secret(api->authorization);
    tls_destroy(api->pod_tls);
    free(api);
}
