#include "store/redis/cluster/topology.h"

#include "base/clock.h"
#include "base/text.h"

#include <stdio.h>
#include <string.h>

constexpr int64_t REFRESH_NS = 300 * NS_PER_S; /* to know new nodes before they are needed */
constexpr int64_t STEP_MIN_NS = 200 * NS_PER_MS;
constexpr int SEED_EVERY = 3; /* of the attempts after a failure; its name may have new addresses */
constexpr int ROUND_MAX = 8;  /* known nodes that stand for all of them */
constexpr int DOUBLINGS_MAX = 8;
/* After this many of the longest pauses, the next one is short again. */
constexpr int CALM_PAUSES = 4;
constexpr int LOG_EVERY_MS = 600000;

static const char other_cluster[] = "belongs to another cluster, or to none";

static size_t known_count(const struct redis_topology *topology) {
    return topology->map != nullptr ? topology->map->count : 0;
}

/* The attempts that it takes to ask the known nodes and the seed. */
static unsigned round_size(const struct redis_topology *topology) {
    size_t nodes = known_count(topology) < ROUND_MAX ? known_count(topology) : ROUND_MAX;
    return (unsigned)(nodes + nodes / (SEED_EVERY - 1) + 1);
}

static unsigned failed_rounds(const struct redis_topology *topology) {
    return topology->failures / round_size(topology);
}

/* --- Replies ---------------------------------------------------------------------------------- */

/* A proxy may pass a redirect on, and yet be meant as a single server. So a server that does not
 * know the command has all slots. Returns NULL after setting the handshake's problem. */
static struct redis_slots *read_map(struct redis_handshake *handshake, const redisReply *reply,
                                    char refusal[REDIS_CONNECTOR_TEXT]) {
    refusal[0] = '\0';
    if (reply->type != REDIS_REPLY_ERROR) {
        struct redis_slots *map = redis_slots_parse(reply, handshake->setup.host);
        if (map == nullptr) {
            snprintf(handshake->problem, sizeof handshake->problem,
                     "unexpected reply to CLUSTER SLOTS");
        }
        return map;
    }
    char shown[256];
    text_copy_printable(shown, sizeof shown, reply->str, reply->len);
    bool lacks_right = strncmp(shown, "NOPERM", strlen("NOPERM")) == 0;
    snprintf(refusal, REDIS_CONNECTOR_TEXT, "CLUSTER SLOTS was refused%s: %s",
             lacks_right ? " (permit it with +cluster|slots)" : "", shown);
    if (lacks_right || !redis_failure_is_refusal(reply->str)) {
        snprintf(handshake->problem, sizeof handshake->problem, "%s", refusal);
        return nullptr;
    }
    struct redis_endpoint server = {.port = handshake->setup.port};
    snprintf(server.host, sizeof server.host, "%s", handshake->setup.host);
    return redis_slots_single(&server);
}

static bool is_ours(const struct redis_topology *topology, const struct redis_slots *map) {
    return known_count(topology) == 0 || redis_slots_overlap(topology->map, map);
}

bool redis_topology_recognizes(const struct redis_topology *topology,
                               struct redis_handshake *handshake, const redisReply *reply) {
    char refusal[REDIS_CONNECTOR_TEXT];
    struct redis_slots *map = read_map(handshake, reply, refusal);
    bool ours = map != nullptr && is_ours(topology, map);
    if (map != nullptr && !ours) {
        snprintf(handshake->problem, sizeof handshake->problem, "%s", other_cluster);
    }
    redis_slots_free(map);
    return ours;
}

static bool on_slots(void *context, struct redis_handshake *handshake, const redisReply *reply) {
    struct redis_topology *topology = context;
    redis_slots_free(topology->fresh);
    topology->fresh = read_map(handshake, reply, topology->fresh_refusal);
    if (topology->fresh == nullptr) {
        return false;
    }
    bool counts = topology->at_seed && !topology->checks_seed;
    if (is_ours(topology, topology->fresh) ||
        (counts && topology->outlived >= round_size(topology))) {
        return true;
    }
    topology->stranger = topology->stranger || counts;
    topology->saw_other_cluster = true;
    snprintf(handshake->problem, sizeof handshake->problem, "%s", other_cluster);
    return false;
}

/* --- Attempts --------------------------------------------------------------------------------- */

/* NULL: the seed. */
static const struct redis_endpoint *choose_source(struct redis_topology *topology) {
    size_t count = known_count(topology);
    if (topology->checks_seed || topology->failures % SEED_EVERY == 1) {
        return nullptr;
    }
    if (topology->hint.port != 0) {
        return &topology->hint;
    }
    /* With all of them in trouble, the last one is as good as any. */
    const struct redis_endpoint *node = nullptr;
    for (size_t i = 0; i < count; i++) {
        node = &topology->map->members[topology->turn++ % count].endpoint;
        if (node->port != 0 && (failed_rounds(topology) > 0 ||
                                !topology->setup.is_troubled(topology->setup.context, node))) {
            break;
        }
    }
    return node != nullptr && node->port != 0 ? node : nullptr;
}

static int64_t step_ns(const struct redis_topology *topology) {
    const struct redis_timing *timing = topology->setup.timing;
    int64_t max_ns = redis_timing_step_max_ns(timing);
    int64_t first_ns = redis_timing_connect_ns(
        timing, timing->patience_ns > STEP_MIN_NS ? timing->patience_ns : STEP_MIN_NS);
    /* Only every second round is patient, so that a silent node does not hide the others. */
    unsigned rounds = failed_rounds(topology);
    unsigned doublings = rounds % 2 == 0 ? 0 : rounds < DOUBLINGS_MAX ? rounds : DOUBLINGS_MAX;
    int64_t time_ns = first_ns << doublings;
    return topology->checks_seed || time_ns > max_ns ? max_ns : time_ns;
}

static void on_timer(struct timer *timer) {
    struct redis_topology *topology = timer->context;
    const struct redis_url *url = &topology->setup.connector.access->url;
    const struct redis_endpoint *node = choose_source(topology);
    resolver_set_host(&topology->resolver, node != nullptr ? node->host : url->host,
                      node != nullptr ? node->port : url->port);
    topology->at_seed = node == nullptr;
    topology->stranger = topology->stranger && !topology->at_seed;
    topology->saw_other_cluster = false;
    topology->hint.port = 0;
    topology->wanted = false;
    topology->running = true;
    redis_connector_start(&topology->connector, step_ns(topology));
}

static void take_map(struct redis_topology *topology) {
    uint64_t suppressed = 0;
    if (!is_ours(topology, topology->fresh)) {
        log_event(LOG_WARN, "store-connection-lost",
                  LOG_TEXT("why", "no known node answers, and the URL leads to another cluster"),
                  LOG_NUMBER("suppressed", suppressed));
    }
    if (topology->fresh_refusal[0] != '\0' &&
        log_allow(&topology->limit, LOG_EVERY_MS, &suppressed)) {
        log_event(LOG_WARN, "store-limited", LOG_TEXT("refused", "CLUSTER SLOTS"),
                  LOG_TEXT("effect", "all requests go to the server in the URL"));
    }
    redis_slots_free(topology->map);
    topology->map = topology->fresh;
    topology->fresh = nullptr;
    memcpy(topology->refusal, topology->fresh_refusal, sizeof topology->refusal);
    topology->mapped_ns = clock_now().boot_ns;
}

static void on_open(void *context, struct redis_stream *stream) {
    struct redis_topology *topology = context;
    redis_stream_close(stream);
    take_map(topology);
    topology->running = false;
    topology->failures = 0;
    topology->stranger = false;
    topology->outlived = 0;
    timer_start_after(&topology->timer, REFRESH_NS - backoff_spread(REFRESH_NS / 4));
    if (topology->wanted) {
        redis_topology_refresh(topology, nullptr);
    }
    if (topology->checks_seed) {
        topology->checks_seed = false;
        topology->setup.on_seed(topology->setup.context, nullptr);
    }
    topology->setup.on_map(topology->setup.context);
}

static void on_failed(void *context, enum redis_connect_failure failure, const char *text) {
    struct redis_topology *topology = context;
    topology->running = false;
    topology->failures++;
    topology->outlived = topology->stranger ? topology->outlived + 1 : 0;
    struct backoff backoff = {.failures = failed_rounds(topology)};
    int64_t pause_ns = backoff_fail(&backoff, topology->setup.backoff_max_ns);
    timer_start_after(&topology->timer, failure == REDIS_CONNECTOR_AUTH ? NS_PER_S : pause_ns);
    if (topology->checks_seed) {
        char problem[2 * REDIS_CONNECTOR_TEXT];
        if (topology->saw_other_cluster) {
            snprintf(problem, sizeof problem, "%s; restart gavel to use it", other_cluster);
        } else {
            snprintf(problem, sizeof problem,
                     "does not work: %s; correct it or the server, then send SIGHUP", text);
        }
        topology->checks_seed = false;
        topology->setup.on_seed(topology->setup.context, problem);
    } else {
        topology->setup.on_failed(topology->setup.context, failure, text);
    }
}

static void start_over(struct redis_topology *topology) {
    redis_connector_cancel(&topology->connector);
    topology->running = false;
    timer_start_after(&topology->timer, 0);
}

/* --- Public functions ------------------------------------------------------------------------- */

void redis_topology_init(struct redis_topology *topology,
                         const struct redis_topology_setup *setup) {
    memset(topology, 0, sizeof *topology);
    topology->setup = *setup;
    topology->turn = (size_t)backoff_spread(REDIS_MEMBERS_MAX); /* sidecars ask different nodes */
    struct redis_connector_setup connector = setup->connector;
    resolver_init(&topology->resolver, connector.loop, connector.handles, "", 0);
    connector.resolver = &topology->resolver;
    connector.requests = false;
    connector.timeout_per_step = true;
    connector.on_slots = on_slots;
    connector.slots_context = topology;
    connector.on_open = on_open;
    connector.on_failed = on_failed;
    connector.context = topology;
    redis_connector_init(&topology->connector, &connector);
    timer_init(&topology->timer, connector.loop, connector.handles, on_timer, topology);
    timer_start_after(&topology->timer, 0);
}

void redis_topology_refresh(struct redis_topology *topology, const struct redis_endpoint *hint) {
    int64_t max_ns = topology->setup.backoff_max_ns;
    int64_t now_ns = clock_now().boot_ns;
    if (hint != nullptr) {
        topology->hint = *hint;
    }
    topology->wanted = true;
    if (topology->running || topology->failures > 0 || topology->timer.due_ns <= now_ns + max_ns) {
        return;
    }
    if (now_ns - topology->mapped_ns > CALM_PAUSES * max_ns) {
        topology->pace.failures = 0;
    }
    timer_start(&topology->timer, topology->mapped_ns + backoff_fail(&topology->pace, max_ns));
}

void redis_topology_check_seed(struct redis_topology *topology) {
    topology->checks_seed = true;
    start_over(topology);
}

void redis_topology_reload(struct redis_topology *topology) {
    if (topology->running || topology->failures > 0) {
        start_over(topology);
    }
}

void redis_topology_close(struct redis_topology *topology) {
    redis_connector_close(&topology->connector);
    timer_close(&topology->timer);
}

void redis_topology_finish(struct redis_topology *topology) {
    redis_slots_free(topology->map);
    redis_slots_free(topology->fresh);
}
