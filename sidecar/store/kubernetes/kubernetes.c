#include "store/kubernetes/kubernetes.h"

#include "base/clock.h"
#include "base/memory.h"
#include "kubernetes/pod.h"
#include "store/kubernetes/named_locks.h"
#include "store/kubernetes/small_record.h"
#include "store/kubernetes/trial.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define KIND "kubernetes"
#define PROXY_URL KIND ":http://127.0.0.1:8001"
#define SUGGESTION_MAX 100

struct kube_store {
    struct cas_store cas;
    struct origin server; /* from the URL; empty: the pod's */
    struct leases leases;
    struct kube_records *records;
    /* Advice has a client of its own, so that it never takes or closes a lock's connection. */
    struct leases advice_leases;
    struct kube_records *advice;
    struct kube_locks locks; /* they use that client too */
    struct kube_trial trial;
};

static const struct leases *leases_of(const struct cas_slot *slot) {
    return &((const struct kube_store *)slot->store)->leases;
}

/* --- The lock --------------------------------------------------------------------------------- */

static void on_read(void *slot, const struct rest_reply *reply) {
    struct cas_record record = {.state = CAS_ABSENT};
    if (leases_not_found(reply) ||
        (!rest_failed(reply) && kube_lease_parse(reply->json, &record))) {
        cas_slot_answered(slot, reply, &record, false);
    } else {
        cas_slot_failed(slot, reply);
    }
}

static void read_lock(struct cas_slot *slot) {
    leases_get(leases_of(slot), slot->name, cas_slot_request(slot, on_read));
}

static void on_written(void *context, const struct rest_reply *reply) {
    struct cas_slot *slot = context;
    struct cas_record record;
    if (leases_conflict(reply)) {
        read_lock(slot);
    } else if (!rest_failed(reply) && kube_lease_parse(reply->json, &record)) {
        cas_slot_answered(slot, reply, &record, false); /* the lock checks that it is intact */
    } else {
        cas_slot_failed(slot, reply);
    }
}

static void write_lock(struct cas_slot *slot) {
    json_t *changes =
        kube_lease_format(&slot->lock.writing, slot->store->setup.margin_ns, clock_now().real_ns);
    leases_write(leases_of(slot), slot->name, slot->lock.record.version, changes,
                 cas_slot_write(slot, on_written));
}

static void on_watch_message(void *slot, const json_t *json) {
    const char *type = rest_text(json, "type");
    const json_t *object = json_object_get(json, "object");
    bool changed = strcmp(type, "ADDED") == 0 || strcmp(type, "MODIFIED") == 0;
    struct cas_record record = {.state = CAS_ABSENT};
    if (strcmp(type, "DELETED") == 0 || (changed && kube_lease_parse(object, &record))) {
        cas_slot_watched(slot, &record);
    } else if (strcmp(type, "BOOKMARK") != 0) {
        bool too_old = json_integer_value(json_object_get(object, "code")) == 410;
        cas_slot_watch_failed(slot, too_old ? NULL : rest_text(object, "message"));
    }
}

static struct rest_call *watch_lock(struct cas_slot *slot, const char *version,
                                    struct rest_request *request) {
    request->message = on_watch_message;
    return leases_watch(leases_of(slot), slot->name, version, *request);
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
    if (!origin_skip_scheme(&at, &tls) || strpbrk(at, "@?") != NULL) {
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
    (void)snprintf(parsed->shown, sizeof parsed->shown, KIND "%s%s",
                   server.text[0] != '\0' ? ":" : "", server.text);
    return true;
}

static char *default_namespace(void) {
    char name[KUBE_NAMESPACE_MAX + 1];
    struct error ignored;
    return pod_namespace(name, &ignored) ? memory_text(name) : NULL;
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

static void submit_batch(struct store *base, struct store_batch *batch) {
    struct kube_store *store = (struct kube_store *)base;
    if (batch->trial != TRIAL_NONE) {
        kube_trial_submit(&store->trial, &store->cas, &store->advice_leases, batch);
        return;
    }
    kube_records_submit(store_batch_is_advice(batch) ? store->advice : store->records, batch);
}

static void submit_lock_step(struct store *base, struct lock_step *step) {
    kv_submit(&((struct kube_store *)base)->locks.kv, step);
}

static void on_version(void *context, const struct rest_reply *reply) {
    struct kube_store *store = context;
    cas_store_connected(&store->cas, kube_api_address(store->leases.api),
                        rest_text(reply->json, "gitVersion"));
}

static void ask_version(struct cas_store *cas, struct rest_request *request) {
    request->done = on_version;
    (void)kube_api_send(((struct kube_store *)cas)->leases.api, request);
}

static void close_store(struct cas_store *cas) {
    struct kube_store *store = (struct kube_store *)cas;
    kv_close(&store->locks.kv);
    kube_records_close(store->records);
    kube_records_close(store->advice);
    kube_api_close(store->leases.api);
    if (store->advice_leases.api != store->leases.api) {
        kube_api_close(store->advice_leases.api);
    }
}

static void free_store(struct cas_store *cas) {
    struct kube_store *store = (struct kube_store *)cas;
    kv_finish(&store->locks.kv);
    kube_records_free(store->records);
    kube_records_free(store->advice);
    if (store->advice_leases.api != store->leases.api) {
        kube_api_free(store->advice_leases.api);
    }
    kube_api_free(store->leases.api);
    free(store);
}

static const struct cas_backend backend = {
    .read = read_lock,
    .write = write_lock,
    .watch = watch_lock,
    .ask_version = ask_version,
    .close = close_store,
    .free = free_store,
    .foreign = "the Lease has spec.strategy, so coordinated leader election picks its holder, or "
               "it holds the named locks; use another election name",
};

static bool connect_api(struct kube_store *store, const struct store_setup *setup,
                        struct error *error) {
    struct error why;
    struct kube_api_setup api = {.loop = setup->loop,
                                 .handles = &store->cas.handles,
                                 .server = store->server.text[0] != '\0' ? &store->server : NULL,
                                 .tls = setup->access.tls};
    store->leases =
        (struct leases){.api = kube_api_create(&api, &why), .namespace_ = setup->namespace_};
    if (store->leases.api == NULL) {
        error_set(error,
                  "--store " KIND ": %s; outside a pod, run kubectl proxy and use " PROXY_URL,
                  why.text);
        return false;
    }
    struct kube_api *second = kube_api_create(&api, &why); /* fails if a file has just gone */
    store->advice_leases = store->leases;
    store->advice_leases.api = second != NULL ? second : store->leases.api;
    return true;
}

static struct store *open_store(const struct store_setup *setup, struct error *error) {
    struct kube_store *store = memory_zeroed(1, sizeof *store);
    if (!parse_server(setup->access.url, &store->server, error) ||
        !connect_api(store, setup, error)) {
        free(store);
        return NULL;
    }
    cas_store_init(&store->cas, &kubernetes_store_type, &backend, setup);
    cas_store_set_server(&store->cas, KIND); /* all API servers show the same objects */
    store->records = kube_records_create(&store->cas, &store->leases);
    store->advice = kube_records_create(&store->cas, &store->advice_leases);
    kube_locks_init(&store->locks, &store->cas, &store->advice_leases);
    return &store->cas.base;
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
    (void)snprintf(text, size, "%s/%s/%s", kube_api_address(store->leases.api),
                   store->leases.namespace_, store->cas.setup.elections[election]);
}

static const struct store_ops ops = {
    .submit = cas_store_submit,
    .submit_batch = submit_batch,
    .submit_lock_step = submit_lock_step,
    .reload = reload,
    .lock_space = lock_space,
    .close_alone = cas_store_close,
};

const struct store_type kubernetes_store_type = {
    .kind = KIND,
    .url_form = "kubernetes, kubernetes:URL",
    .watches_max = CAS_WATCHES_MAX,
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
    .ops = &ops,
};
