#include "store/etcd/endpoint_check.h"

#include "base/clock.h"
#include "base/memory.h"
#include "store/etcd/base64.h"

#include <stdio.h>
#include <stdlib.h>

/* A silent endpoint delays the start by at most this long. */
constexpr int64_t FIRST_WAIT_MAX_NS = 500 * NS_PER_MS;
constexpr int64_t LOGIN_PAUSE_NS = 60 * NS_PER_S; /* each login costs etcd a password hash */

/* The requests to one endpoint. */
struct probe {
    struct etcd_endpoint_check *check;
    struct rest_call *call; /* NULL: none */
    bool for_keys;
    bool logged_in;
    int64_t next_ns;
};

struct etcd_endpoint_check {
    struct etcd_endpoint_check_setup setup;
    struct rest *rest; /* its own, so that a dead endpoint costs the elections no connection */
    struct rest_target target;
    struct probe probes[ETCD_ENDPOINTS_MAX];
    struct timer timer;
    bool started;
    int64_t wait_until_ns; /* 0: the first wait is over */
};

static size_t endpoint_of(const struct probe *probe) {
    return (size_t)(probe - probe->check->probes);
}

static struct etcd_endpoint *known_of(const struct probe *probe) {
    return &probe->check->setup.cluster->endpoints[endpoint_of(probe)];
}

/* So few calls never queue, and none is repeated. So they can share a target. */
static void post(struct probe *probe, const char *authorization, struct rest_request request) {
    struct etcd_endpoint_check *check = probe->check;
    check->target.base = check->setup.url->endpoints[endpoint_of(probe)].text;
    check->target.authorization = authorization;
    request.method = "POST";
    request.deadline_ns = clock_now().boot_ns + check->setup.cluster->ttl_ns;
    request.context = probe;
    probe->call = rest_send(check->rest, &request);
    check->target.authorization = nullptr;
}

static void finish(struct probe *probe, const struct rest_reply *reply) {
    struct etcd_endpoint_check *check = probe->check;
    struct etcd_endpoint *known = known_of(probe);
    uint64_t id = etcd_reply_header(reply->json).cluster;
    if (id != 0) {
        etcd_cluster_identify(check->setup.cluster, endpoint_of(probe), id);
    }
    /* The replicas don't use a cluster that refuses our login, but may use one that fails. */
    bool failed = reply->status == 0 || reply->status == 429 || reply->status >= 500;
    if (probe->for_keys && !failed && known->cluster != 0 &&
        (id != 0 || known->keys == KEYS_UNKNOWN)) {
        known->keys = json_object_get(reply->json, "kvs") != nullptr ? KEYS_SOME : KEYS_NONE;
    }
    /* A first grant waits for a ttl, so an endpoint that starts late is compared before it leads.
     */
    int64_t pause_ns = check->setup.cluster->ttl_ns / (reply->status == 0 ? 2 : 1);
    probe->next_ns =
        clock_now().boot_ns + (probe->logged_in && !failed ? LOGIN_PAUSE_NS : pause_ns);
    probe->call = nullptr;
    timer_start_after(&check->timer, 0);
}

static void ask(struct probe *probe, const char *authorization);

static void on_login(void *context, const struct rest_reply *reply) {
    struct probe *probe = context;
    char *authorization = etcd_reply_authorization(reply);
    if (authorization != nullptr && probe->for_keys) {
        ask(probe, authorization);
    } else {
        finish(probe, reply); /* it names the cluster too */
    }
    memory_free_secret(authorization);
}

static void on_reply(void *context, const struct rest_reply *reply) {
    struct probe *probe = context;
    const struct etcd_login *login = probe->check->setup.login;
    if (!etcd_reply_wants_login(reply) || probe->logged_in || login->user[0] == '\0') {
        finish(probe, reply);
        return;
    }
    probe->logged_in = true;
    json_t *body = json_pack("{ss ss}", "name", login->user, "password", login->password);
    post(probe, nullptr,
         (struct rest_request){.path = "/v3/auth/authenticate", .body = body, .done = on_login});
}

static json_t *namespace_key(const struct etcd_endpoint_check *check, char last) {
    char key[ETCD_VALUE_MAX];
    snprintf(key, sizeof key, "%s%s%c", check->setup.url->prefix,
             check->setup.store->base.setup.namespace_, last);
    return etcd_encode(key);
}

/* Neither request needs a quorum. Most versions list their members without a login. */
static void ask(struct probe *probe, const char *authorization) {
    struct rest_request request = {.done = on_reply};
    if (probe->for_keys) {
        request.path = "/v3/kv/range";
        request.body = json_pack("{so so si sb sb}", "key", namespace_key(probe->check, '/'),
                                 "range_end", namespace_key(probe->check, '/' + 1), "limit", 1,
                                 "keys_only", true, "serializable", true);
    } else {
        request.path = "/v3/cluster/member/list";
        request.body = json_object();
    }
    post(probe, authorization, request);
}

static bool is_mixed(const struct etcd_endpoint_check *check) {
    size_t pair[2];
    return etcd_cluster_is_mixed(check->setup.cluster, pair);
}

/* When to ask this endpoint. */
static int64_t due_ns(const struct probe *probe) {
    const struct etcd_endpoint *known = known_of(probe);
    if (probe->call != nullptr || probe->check->setup.url->count == 1) {
        return NEVER_NS;
    }
    if (known->cluster != 0 && is_mixed(probe->check)) {
        return known->keys == KEYS_UNKNOWN && !probe->for_keys ? 0 : probe->next_ns;
    }
    return known->cluster == 0 ? probe->next_ns : NEVER_NS;
}

static void on_timer(struct timer *timer) {
    struct etcd_endpoint_check *check = timer->context;
    int64_t now_ns = clock_now().boot_ns;
    bool asking = false;
    for (size_t i = 0; i < check->setup.url->count; i++) {
        struct probe *probe = &check->probes[i];
        if (due_ns(probe) <= now_ns) {
            probe->for_keys = is_mixed(check);
            probe->logged_in = false;
            ask(probe, nullptr);
        }
        asking = asking || probe->call != nullptr;
    }
    if (!asking || now_ns >= check->wait_until_ns) {
        check->wait_until_ns = 0;
    }
    etcd_endpoint_check_continue(check);
    check->setup.changed(check->setup.context);
}

void etcd_endpoint_check_continue(struct etcd_endpoint_check *check) {
    if (!check->started && check->setup.url->count > 1) {
        int64_t wait_ns = check->setup.cluster->ttl_ns / 6;
        check->wait_until_ns =
            clock_now().boot_ns + (wait_ns < FIRST_WAIT_MAX_NS ? wait_ns : FIRST_WAIT_MAX_NS);
    }
    check->started = true;
    int64_t next_ns = etcd_endpoint_check_is_starting(check) ? check->wait_until_ns : NEVER_NS;
    for (size_t i = 0; i < check->setup.url->count; i++) {
        int64_t at_ns = due_ns(&check->probes[i]);
        next_ns = at_ns < next_ns ? at_ns : next_ns;
    }
    if (next_ns < check->timer.due_ns) {
        timer_start(&check->timer, next_ns);
    }
}

bool etcd_endpoint_check_is_starting(const struct etcd_endpoint_check *check) {
    return check->wait_until_ns != 0;
}

void etcd_endpoint_check_reset(struct etcd_endpoint_check *check) {
    for (size_t i = 0; i < ETCD_ENDPOINTS_MAX; i++) {
        if (check->probes[i].call != nullptr) {
            rest_cancel(check->probes[i].call);
        }
        check->probes[i] = (struct probe){.check = check};
    }
}

/* rest_setup.inspect. Failures are not logged: the elections report those that matter. */
static bool inspect(void *, const struct rest_attempt *attempt, struct rest_reply *reply) {
    if (reply->status != 200) {
        error_set(&reply->problem, "%s has not named its cluster", attempt->base);
    }
    return false;
}

struct etcd_endpoint_check *
etcd_endpoint_check_create(const struct etcd_endpoint_check_setup *setup) {
    struct etcd_endpoint_check *check = memory_zeroed(1, sizeof *check);
    struct kv *store = setup->store;
    check->setup = *setup;
    check->target.header = "Connection: close";
    check->rest = rest_create(&(struct rest_setup){.loop = store->base.setup.loop,
                                                   .handles = &store->base.handles,
                                                   .tls = store->base.setup.access.tls,
                                                   .target = &check->target,
                                                   .inspect = inspect});
    timer_init(&check->timer, store->base.setup.loop, &store->base.handles, on_timer, check);
    etcd_endpoint_check_reset(check);
    return check;
}

void etcd_endpoint_check_close(struct etcd_endpoint_check *check) {
    rest_close(check->rest);
    timer_close(&check->timer);
}

void etcd_endpoint_check_free(struct etcd_endpoint_check *check) {
    rest_free(check->rest);
    free(check);
}
