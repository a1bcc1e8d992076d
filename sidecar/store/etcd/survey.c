#include "store/etcd/survey.h"

#include "base/clock.h"
#include "base/memory.h"
#include "store/etcd/base64.h"

#include <stdio.h>
#include <stdlib.h>

/* What a silent endpoint adds to the start. */
constexpr int64_t FIRST_WAIT_MAX_NS = 500 * NS_PER_MS;
constexpr int64_t LOGIN_PAUSE_NS = 60 * NS_PER_S; /* each login costs etcd a password hash */

/* The requests to one endpoint. */
struct probe {
    struct etcd_survey *survey;
    struct rest_call *call; /* NULL: none */
    bool for_keys;
    bool logged_in;
    int64_t next_ns;
};

struct etcd_survey {
    struct etcd_survey_setup setup;
    struct rest *rest; /* its own, so that a dead endpoint costs the elections no connection */
    struct rest_target target;
    struct probe probes[ETCD_ENDPOINTS_MAX];
    struct timer timer;
    bool started;
    int64_t wait_until_ns; /* 0: the first wait is over */
};

static size_t endpoint_of(const struct probe *probe) {
    return (size_t)(probe - probe->survey->probes);
}

static struct etcd_endpoint *known_of(const struct probe *probe) {
    return &probe->survey->setup.cluster->endpoints[endpoint_of(probe)];
}

/* So few calls never queue, and none is repeated. So they can share a target. */
static void post(struct probe *probe, const char *authorization, struct rest_request request) {
    struct etcd_survey *survey = probe->survey;
    survey->target.base = survey->setup.url->endpoints[endpoint_of(probe)].text;
    survey->target.authorization = authorization;
    request.method = "POST";
    request.deadline_ns = clock_now().boot_ns + survey->setup.cluster->ttl_ns;
    request.context = probe;
    probe->call = rest_send(survey->rest, &request);
    survey->target.authorization = nullptr;
}

static void finish(struct probe *probe, const struct rest_reply *reply) {
    struct etcd_survey *survey = probe->survey;
    struct etcd_endpoint *known = known_of(probe);
    uint64_t id = etcd_reply_header(reply->json).cluster;
    if (id != 0) {
        etcd_cluster_identify(survey->setup.cluster, endpoint_of(probe), id);
    }
    /* The replicas don't use a cluster that refuses our login, but may use one that fails. */
    bool failed = reply->status == 0 || reply->status == 429 || reply->status >= 500;
    if (probe->for_keys && !failed && known->cluster != 0 &&
        (id != 0 || known->keys == KEYS_UNKNOWN)) {
        known->keys = json_object_get(reply->json, "kvs") != nullptr ? KEYS_SOME : KEYS_NONE;
    }
    /* A first grant waits for a ttl, so an endpoint that starts late is compared before it leads.
     */
    int64_t pause_ns = survey->setup.cluster->ttl_ns / (reply->status == 0 ? 2 : 1);
    probe->next_ns =
        clock_now().boot_ns + (probe->logged_in && !failed ? LOGIN_PAUSE_NS : pause_ns);
    probe->call = nullptr;
    timer_start_after(&survey->timer, 0);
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
    const struct etcd_login *login = probe->survey->setup.login;
    if (!etcd_reply_wants_login(reply) || probe->logged_in || login->user[0] == '\0') {
        finish(probe, reply);
        return;
    }
    probe->logged_in = true;
    json_t *body = json_pack("{ss ss}", "name", login->user, "password", login->password);
    post(probe, nullptr,
         (struct rest_request){.path = "/v3/auth/authenticate", .body = body, .done = on_login});
}

static json_t *namespace_key(const struct etcd_survey *survey, char last) {
    char key[ETCD_VALUE_MAX];
    snprintf(key, sizeof key, "%s%s%c", survey->setup.url->prefix,
             survey->setup.store->base.setup.namespace_, last);
    return etcd_encode(key);
}

/* Neither request needs a quorum. Most versions list their members without a login. */
static void ask(struct probe *probe, const char *authorization) {
    struct rest_request request = {.done = on_reply};
    if (probe->for_keys) {
        request.path = "/v3/kv/range";
        request.body = json_pack("{so so si sb sb}", "key", namespace_key(probe->survey, '/'),
                                 "range_end", namespace_key(probe->survey, '/' + 1), "limit", 1,
                                 "keys_only", true, "serializable", true);
    } else {
        request.path = "/v3/cluster/member/list";
        request.body = json_object();
    }
    post(probe, authorization, request);
}

static bool is_mixed(const struct etcd_survey *survey) {
    size_t pair[2];
    return etcd_cluster_is_mixed(survey->setup.cluster, pair);
}

/* When to ask this endpoint. */
static int64_t due_ns(const struct probe *probe) {
    const struct etcd_endpoint *known = known_of(probe);
    if (probe->call != nullptr || probe->survey->setup.url->count == 1) {
        return NEVER_NS;
    }
    if (known->cluster != 0 && is_mixed(probe->survey)) {
        return known->keys == KEYS_UNKNOWN && !probe->for_keys ? 0 : probe->next_ns;
    }
    return known->cluster == 0 ? probe->next_ns : NEVER_NS;
}

static void on_timer(struct timer *timer) {
    struct etcd_survey *survey = timer->context;
    int64_t now_ns = clock_now().boot_ns;
    bool asking = false;
    for (size_t i = 0; i < survey->setup.url->count; i++) {
        struct probe *probe = &survey->probes[i];
        if (due_ns(probe) <= now_ns) {
            probe->for_keys = is_mixed(survey);
            probe->logged_in = false;
            ask(probe, nullptr);
        }
        asking = asking || probe->call != nullptr;
    }
    if (!asking || now_ns >= survey->wait_until_ns) {
        survey->wait_until_ns = 0;
    }
    etcd_survey_continue(survey);
    survey->setup.changed(survey->setup.context);
}

void etcd_survey_continue(struct etcd_survey *survey) {
    if (!survey->started && survey->setup.url->count > 1) {
        int64_t wait_ns = survey->setup.cluster->ttl_ns / 6;
        survey->wait_until_ns =
            clock_now().boot_ns + (wait_ns < FIRST_WAIT_MAX_NS ? wait_ns : FIRST_WAIT_MAX_NS);
    }
    survey->started = true;
    int64_t next_ns = etcd_survey_is_starting(survey) ? survey->wait_until_ns : NEVER_NS;
    for (size_t i = 0; i < survey->setup.url->count; i++) {
        int64_t at_ns = due_ns(&survey->probes[i]);
        next_ns = at_ns < next_ns ? at_ns : next_ns;
    }
    if (next_ns < survey->timer.due_ns) {
        timer_start(&survey->timer, next_ns);
    }
}

bool etcd_survey_is_starting(const struct etcd_survey *survey) {
    return survey->wait_until_ns != 0;
}

void etcd_survey_reset(struct etcd_survey *survey) {
    for (size_t i = 0; i < ETCD_ENDPOINTS_MAX; i++) {
        if (survey->probes[i].call != nullptr) {
            rest_cancel(survey->probes[i].call);
        }
        survey->probes[i] = (struct probe){.survey = survey};
    }
}

/* rest_setup.inspect. Failures are not logged: the elections report those that matter. */
static bool inspect(void *, const struct rest_attempt *attempt, struct rest_reply *reply) {
    if (reply->status != 200) {
        error_set(&reply->problem, "%s has not named its cluster", attempt->base);
    }
    return false;
}

struct etcd_survey *etcd_survey_create(const struct etcd_survey_setup *setup) {
    struct etcd_survey *survey = memory_zeroed(1, sizeof *survey);
    struct kv *store = setup->store;
    survey->setup = *setup;
    survey->target.header = "Connection: close";
    survey->rest = rest_create(&(struct rest_setup){.loop = store->base.setup.loop,
                                                    .handles = &store->base.handles,
                                                    .tls = store->base.setup.access.tls,
                                                    .target = &survey->target,
                                                    .inspect = inspect});
    timer_init(&survey->timer, store->base.setup.loop, &store->base.handles, on_timer, survey);
    etcd_survey_reset(survey);
    return survey;
}

void etcd_survey_close(struct etcd_survey *survey) {
    rest_close(survey->rest);
    timer_close(&survey->timer);
}

void etcd_survey_free(struct etcd_survey *survey) {
    rest_free(survey->rest);
    free(survey);
}
