#include "store/kubernetes/kubernetes.h"

#include "base/clock.h"
#include "base/memory.h"
#include "kubernetes/pod.h"
#include "store/kubernetes/named_locks.h"
#include "store/kubernetes/permission_check.h"
#include "store/kubernetes/small_record.h"
#include "store/kv/elections.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define KIND "kubernetes"
#define PROXY_URL KIND ":http://127.0.0.1:8001"
constexpr int SUGGESTION_MAX = 100;

struct kube_store {
    struct kv kv;
    struct origin server; /* from the URL; empty: the pod's */
    struct leases leases;
    struct kube_records *records;
    /* Advice and named locks have a client of their own, so that they never take or close an
     * election's connection. */
    struct leases advice_leases;
    struct kube_records *advice;
    struct kube_permission_check trial;
};

static struct kube_store *kube_of(struct kv *kv) {
    return (struct kube_store *)kv;
}

/* --- The Lease of an election ----------------------------------------------------------------- */

static void on_read(void *call, const struct rest_reply *reply) {
    struct cas_record record = {.state = CAS_ABSENT};
    if (leases_not_found(reply) ||
        (!rest_failed(reply) && kube_lease_parse(reply->json, &record))) {
        kv_lease_answered(call, &record, reply->rerouted);
    } else {
        kv_rest_failed(call, reply);
    }
}

static void on_written(void *call, const struct rest_reply *reply) {
    struct cas_record record;
    if (leases_conflict(reply)) {
        kv_refused(call, reply->problem.text);
    } else if (!rest_failed(reply) && kube_lease_parse(reply->json, &record)) {
        kv_lease_answered(call, &record, reply->rerouted); /* it checks that the write is intact */
    } else {
        kv_rest_failed(call, reply);
    }
}

static void transact_lease(const struct leases *leases, struct kv_call *call) {
    const struct store_setup *setup = &call->kv->base.setup;
    const struct cas_lease *lease = call->lease;
    const char *name = setup->elections[lease->request.election];
    if (kv_items_are_empty(&call->txn->changes)) {
        leases_get(leases, name, kv_rest_request(call, on_read));
        return;
    }
    json_t *changes = kube_lease_format(&lease->writing, setup->margin_ns, clock_now().real_ns);
    leases_write(leases, name, lease->record.version, changes, kv_rest_request(call, on_written));
}

static void on_watch_message(void *watch, const json_t *json) {
    const char *type = rest_text(json, "type");
    const json_t *object = json_object_get(json, "object");
    bool changed = strcmp(type, "ADDED") == 0 || strcmp(type, "MODIFIED") == 0;
    struct cas_record record = {.state = CAS_ABSENT};
    if (strcmp(type, "DELETED") == 0 || (changed && kube_lease_parse(object, &record))) {
        kv_lease_watched(watch, &record);
    } else if (strcmp(type, "BOOKMARK") != 0) {
        bool too_old = json_integer_value(json_object_get(object, "code")) == 410;
        kv_rest_watch_failed(watch, too_old ? nullptr : rest_text(object, "message"));
    }
}

/* --- Settings --------------------------------------------------------------------------------- */

static bool claims(const char *url) {
    return strcasecmp(url, KIND) == 0 || strncasecmp(url, KIND ":", sizeof KIND) == 0;
}

static bool parse_server(const char *url, struct origin *server, struct error *error) {
    const char *at = url + strlen(KIND);
    bool tls = false;
    *server = (struct origin){.tls = false};
    at += *at == ':';
    if (*at == '\0' || strcmp(at, "//") == 0) {
        return true;
    }
    if (!origin_skip_scheme(&at, &tls) || strpbrk(at, "@?") != nullptr) {
        error_set(error,
                  "is not valid; use " KIND " in a pod, or " PROXY_URL " with kubectl proxy");
        return false;
    }
    return origin_parse(server, at, strlen(at), tls, tls ? 443 : 80, error);
}

static bool parse(const char *url, struct store_url *parsed, struct error *error) {
    struct origin server;
    if (!parse_server(url, &server, error)) {
        return false;
    }
    *parsed = (struct store_url){.tls = server.tls};
    snprintf(parsed->shown, sizeof parsed->shown, KIND "%s%s", server.text[0] != '\0' ? ":" : "",
             server.text);
    return true;
}

static char *default_namespace(void) {
    char name[KUBE_NAMESPACE_MAX + 1];
    struct error ignored;
    return pod_namespace(name, &ignored) ? memory_text(name) : nullptr;
}

/* The closest name that Kubernetes allows, with at most `max` characters. */
static const char *suggest(const char *name, size_t max, char out[SUGGESTION_MAX + 1]) {
    size_t length = 0;
    for (; name[length] != '\0' && length < max; length++) {
        unsigned char c = (unsigned char)name[length];
        out[length] = (char)(isalnum(c) ? tolower(c) : '-');
    }
    while (length > 0 && out[length - 1] == '-') {
        length--;
    }
    out[length] = '\0';
    return out;
}

static bool check_namespace(const char *name, struct error *error) {
    char better[SUGGESTION_MAX + 1];
    if (!kube_is_namespace(name)) {
        error_set(error,
                  "is not a Kubernetes namespace (at most 63 of a-z 0-9 -); use a name like %s, or "
                  "omit it for the pod's own",
                  suggest(name, KUBE_NAMESPACE_MAX, better));
        return false;
    }
    return true;
}

static bool check_election(const char *name, struct error *error) {
    char better[SUGGESTION_MAX + 1];
    bool reserved = strncmp(name, KUBE_RECORDS_PREFIX, strlen(KUBE_RECORDS_PREFIX)) == 0;
    if (reserved || !kube_is_object_name(name)) {
        error_set(error, "%s %s; use %s", name,
                  reserved ? "is the Lease for the jobs of another election"
                           : "is not a valid name for a Lease (a-z and 0-9, with - or . between)",
                  suggest(name, SUGGESTION_MAX, better));
        return false;
    }
    return true;
}

/* --- The store -------------------------------------------------------------------------------- */

static void transact(struct kv_call *call) {
    const struct kube_store *store = kube_of(call->kv);
    if (call->kind == CALL_LEASE) {
        transact_lease(&store->leases, call);
    } else {
        kube_locks_transact(&store->advice_leases, call);
    }
}

static void *start_watch(struct kv_watch *watch, const char *version) {
    const struct kube_store *store = kube_of(watch->kv);
    if (watch->key == nullptr) {
        return kube_locks_watch(&store->advice_leases, watch, version);
    }
    return leases_watch(&store->leases, watch->key, version,
                        kv_rest_watch(watch, on_watch_message));
}

static void start_batch(struct kv *kv, struct store_call *call) {
    struct kube_store *store = kube_of(kv);
    if (call->batch->trial != TRIAL_NONE) {
        kube_permission_check_start(&store->trial, &store->advice_leases, call);
    } else {
        kube_records_start(call->lane == LANE_ADVICE ? store->advice : store->records, call);
    }
}

static void on_version(void *context, const struct rest_reply *reply) {
    struct kube_store *store = context;
    kv_connected(&store->kv, kube_api_address(store->leases.api),
                 rest_text(reply->json, "gitVersion"));
}

static void on_connect(struct kv *kv) {
    struct rest_request request = kv_rest_version(kv, on_version);
    kube_api_send(kube_of(kv)->leases.api, &request);
}

static void close_store(struct store *base) {
    struct kube_store *store = (struct kube_store *)base;
    kube_records_close(store->records);
    kube_records_close(store->advice);
    kube_api_close(store->leases.api);
    if (store->advice_leases.api != store->leases.api) {
        kube_api_close(store->advice_leases.api);
    }
}

static void free_store(struct store *base) {
    struct kube_store *store = (struct kube_store *)base;
    kube_records_free(store->records);
    kube_records_free(store->advice);
    if (store->advice_leases.api != store->leases.api) {
        kube_api_free(store->advice_leases.api);
    }
    kube_api_free(store->leases.api);
    free(store);
}

static bool reload(struct store *base, const struct store_access *access, struct error *error) {
    struct origin server;
    if (!parse_server(access->url, &server, error)) {
        return false;
    }
    if (strcmp(server.text, ((struct kube_store *)base)->server.text) != 0) {
        error_set(error, "names another API server; restart gavel to use it");
        return false;
    }
    return true;
}

static void lock_space(const struct store *base, size_t election, char *text, size_t size) {
    const struct kube_store *store = (const struct kube_store *)base;
    snprintf(text, size, "%s/%s/%s", kube_api_address(store->leases.api), store->leases.namespace_,
             base->setup.elections[election]);
}

static const struct kv_ops ops = {
    .transact = transact,
    .watch = start_watch,
    .cancel = kv_rest_cancel,
    .reload = reload,
    .lock_space = lock_space,
    .close = close_store,
    .free = free_store,
    .on_connect = on_connect,
    .start_batch = start_batch,
    .layout = {.whole = true, .items_max = KUBE_LOCK_ITEMS_MAX, .waiters_max = LOCK_WAITERS_MAX},
    .foreign = "the Lease has spec.strategy, so coordinated leader election picks its holder, or "
               "it holds the named locks; use another election name",
    .damaged = "the Lease " KUBE_LOCKS_LEASE " has annotations that gavel did not write; delete "
               "the Lease",
};

static bool connect_api(struct kube_store *store, const struct store_setup *setup,
                        struct error *error) {
    struct error why;
    struct kube_api_setup api = {.loop = setup->loop,
                                 .handles = &store->kv.base.handles,
                                 .server = store->server.text[0] != '\0' ? &store->server : nullptr,
                                 .tls = setup->access.tls};
    store->leases =
        (struct leases){.api = kube_api_create(&api, &why), .namespace_ = setup->namespace_};
    if (store->leases.api == nullptr) {
        error_set(error,
                  "--store " KIND ": %s; outside a pod, run kubectl proxy and use " PROXY_URL,
                  why.text);
        return false;
    }
    struct kube_api *second = kube_api_create(&api, &why); /* fails if a file has just gone */
    store->advice_leases = store->leases;
    store->advice_leases.api = second != nullptr ? second : store->leases.api;
    return true;
}

static struct store *open_store(const struct store_setup *setup, struct error *error) {
    struct kube_store *store = memory_zeroed(1, sizeof *store);
    if (!parse_server(setup->access.url, &store->server, error) ||
        !connect_api(store, setup, error)) {
        free(store);
        return nullptr;
    }
    kv_init(&store->kv, &kubernetes_store_type, &ops, setup);
    kv_set_server(&store->kv, KIND); /* all API servers show the same objects */
    store->records = kube_records_create(&store->kv.base, &store->leases);
    store->advice = kube_records_create(&store->kv.base, &store->advice_leases);
    return &store->kv.base;
}

const struct store_type kubernetes_store_type = {
    .kind = KIND,
    .url_form = "kubernetes; kubernetes:URL",
    .watches_max = KV_WATCHES_MAX,
    .on_exit = STORE_EXIT_EXPIRES,
    .no_user = "does not apply to Kubernetes, where gavel uses the pod's service account; omit it",
    .default_ttl_ns = 15 * NS_PER_S,
    .min_ttl_ns = 2 * NS_PER_S,
    .default_namespace = default_namespace,
    .check_namespace = check_namespace,
    .check_election = check_election,
    .claims = claims,
    .parse = parse,
    .open = open_store,
    .lock_changes_max = KUBE_LOCK_CHANGES_MAX,
    .ops = &kv_store_ops,
};
