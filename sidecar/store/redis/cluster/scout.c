#include "store/redis/cluster/scout.h"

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

static size_t known_count(const struct redis_scout *scout) {
    return scout->map != nullptr ? scout->map->count : 0;
}

/* The attempts that it takes to ask the known nodes and the seed. */
static unsigned round_size(const struct redis_scout *scout) {
    size_t nodes = known_count(scout) < ROUND_MAX ? known_count(scout) : ROUND_MAX;
    return (unsigned)(nodes + nodes / (SEED_EVERY - 1) + 1);
}

static unsigned failed_rounds(const struct redis_scout *scout) {
    return scout->failures / round_size(scout);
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

static bool is_ours(const struct redis_scout *scout, const struct redis_slots *map) {
    return known_count(scout) == 0 || redis_slots_overlap(scout->map, map);
}

bool redis_scout_recognizes(const struct redis_scout *scout, struct redis_handshake *handshake,
                            const redisReply *reply) {
    char refusal[REDIS_CONNECTOR_TEXT];
    struct redis_slots *map = read_map(handshake, reply, refusal);
    bool ours = map != nullptr && is_ours(scout, map);
    if (map != nullptr && !ours) {
        snprintf(handshake->problem, sizeof handshake->problem, "%s", other_cluster);
    }
    redis_slots_free(map);
    return ours;
}

static bool on_slots(void *context, struct redis_handshake *handshake, const redisReply *reply) {
    struct redis_scout *scout = context;
    redis_slots_free(scout->fresh);
    scout->fresh = read_map(handshake, reply, scout->fresh_refusal);
    if (scout->fresh == nullptr) {
        return false;
    }
    bool counts = scout->at_seed && !scout->checks_seed;
    if (is_ours(scout, scout->fresh) || (counts && scout->outlived >= round_size(scout))) {
        return true;
    }
    scout->stranger = scout->stranger || counts;
    scout->saw_other_cluster = true;
    snprintf(handshake->problem, sizeof handshake->problem, "%s", other_cluster);
    return false;
}

/* --- Attempts --------------------------------------------------------------------------------- */

/* NULL: the seed. */
static const struct redis_endpoint *choose_source(struct redis_scout *scout) {
    size_t count = known_count(scout);
    if (scout->checks_seed || scout->failures % SEED_EVERY == 1) {
        return nullptr;
    }
    if (scout->hint.port != 0) {
        return &scout->hint;
    }
    /* With all of them in trouble, the last one is as good as any. */
    const struct redis_endpoint *node = nullptr;
    for (size_t i = 0; i < count; i++) {
        node = &scout->map->members[scout->turn++ % count].endpoint;
        if (node->port != 0 &&
            (failed_rounds(scout) > 0 || !scout->setup.is_troubled(scout->setup.context, node))) {
            break;
        }
    }
    return node != nullptr && node->port != 0 ? node : nullptr;
}

static int64_t step_ns(const struct redis_scout *scout) {
    const struct redis_timing *timing = scout->setup.timing;
    int64_t max_ns = redis_timing_step_max_ns(timing);
    int64_t first_ns = redis_timing_connect_ns(
        timing, timing->patience_ns > STEP_MIN_NS ? timing->patience_ns : STEP_MIN_NS);
    /* Only every second round is patient, so that a silent node does not hide the others. */
    unsigned rounds = failed_rounds(scout);
    unsigned doublings = rounds % 2 == 0 ? 0 : rounds < DOUBLINGS_MAX ? rounds : DOUBLINGS_MAX;
    int64_t time_ns = first_ns << doublings;
    return scout->checks_seed || time_ns > max_ns ? max_ns : time_ns;
}

static void on_timer(struct timer *timer) {
    struct redis_scout *scout = timer->context;
    const struct redis_url *url = &scout->setup.connector.access->url;
    const struct redis_endpoint *node = choose_source(scout);
    resolver_set_host(&scout->resolver, node != nullptr ? node->host : url->host,
                      node != nullptr ? node->port : url->port);
    scout->at_seed = node == nullptr;
    scout->stranger = scout->stranger && !scout->at_seed;
    scout->saw_other_cluster = false;
    scout->hint.port = 0;
    scout->wanted = false;
    scout->running = true;
    redis_connector_start(&scout->connector, step_ns(scout));
}

static void take_map(struct redis_scout *scout) {
    uint64_t suppressed = 0;
    if (!is_ours(scout, scout->fresh)) {
        log_event(LOG_WARN, "store-connection-lost",
                  LOG_TEXT("why", "no known node answers, and the URL leads to another cluster"),
                  LOG_NUMBER("suppressed", suppressed));
    }
    if (scout->fresh_refusal[0] != '\0' && log_allow(&scout->limit, LOG_EVERY_MS, &suppressed)) {
        log_event(LOG_WARN, "store-limited", LOG_TEXT("refused", "CLUSTER SLOTS"),
                  LOG_TEXT("effect", "all requests go to the server in the URL"));
    }
    redis_slots_free(scout->map);
    scout->map = scout->fresh;
    scout->fresh = nullptr;
    memcpy(scout->refusal, scout->fresh_refusal, sizeof scout->refusal);
    scout->mapped_ns = clock_now().boot_ns;
}

static void on_open(void *context, struct redis_stream *stream) {
    struct redis_scout *scout = context;
    redis_stream_close(stream);
    take_map(scout);
    scout->running = false;
    scout->failures = 0;
    scout->stranger = false;
    scout->outlived = 0;
    timer_start_after(&scout->timer, REFRESH_NS - backoff_spread(REFRESH_NS / 4));
    if (scout->wanted) {
        redis_scout_refresh(scout, nullptr);
    }
    if (scout->checks_seed) {
        scout->checks_seed = false;
        scout->setup.on_seed(scout->setup.context, nullptr);
    }
    scout->setup.on_map(scout->setup.context);
}

static void on_failed(void *context, enum redis_connect_failure failure, const char *text) {
    struct redis_scout *scout = context;
    scout->running = false;
    scout->failures++;
    scout->outlived = scout->stranger ? scout->outlived + 1 : 0;
    struct backoff backoff = {.failures = failed_rounds(scout)};
    int64_t pause_ns = backoff_fail(&backoff, scout->setup.backoff_max_ns);
    timer_start_after(&scout->timer, failure == REDIS_CONNECTOR_AUTH ? NS_PER_S : pause_ns);
    if (scout->checks_seed) {
        char problem[2 * REDIS_CONNECTOR_TEXT];
        if (scout->saw_other_cluster) {
            snprintf(problem, sizeof problem, "%s; restart gavel to use it", other_cluster);
        } else {
            snprintf(problem, sizeof problem,
                     "does not work: %s; correct it or the server, then send SIGHUP", text);
        }
        scout->checks_seed = false;
        scout->setup.on_seed(scout->setup.context, problem);
    } else {
        scout->setup.on_failed(scout->setup.context, failure, text);
    }
}

static void start_over(struct redis_scout *scout) {
    redis_connector_cancel(&scout->connector);
    scout->running = false;
    timer_start_after(&scout->timer, 0);
}

/* --- Public functions ------------------------------------------------------------------------- */

void redis_scout_init(struct redis_scout *scout, const struct redis_scout_setup *setup) {
    memset(scout, 0, sizeof *scout);
    scout->setup = *setup;
    scout->turn = (size_t)backoff_spread(REDIS_MEMBERS_MAX); /* sidecars ask different nodes */
    struct redis_connector_setup connector = setup->connector;
    resolver_init(&scout->resolver, connector.loop, connector.handles, "", 0);
    connector.resolver = &scout->resolver;
    connector.requests = false;
    connector.timeout_per_step = true;
    connector.on_slots = on_slots;
    connector.slots_context = scout;
    connector.on_open = on_open;
    connector.on_failed = on_failed;
    connector.context = scout;
    redis_connector_init(&scout->connector, &connector);
    timer_init(&scout->timer, connector.loop, connector.handles, on_timer, scout);
    timer_start_after(&scout->timer, 0);
}

void redis_scout_refresh(struct redis_scout *scout, const struct redis_endpoint *hint) {
    int64_t max_ns = scout->setup.backoff_max_ns;
    int64_t now_ns = clock_now().boot_ns;
    if (hint != nullptr) {
        scout->hint = *hint;
    }
    scout->wanted = true;
    if (scout->running || scout->failures > 0 || scout->timer.due_ns <= now_ns + max_ns) {
        return;
    }
    if (now_ns - scout->mapped_ns > CALM_PAUSES * max_ns) {
        scout->pace.failures = 0;
    }
    timer_start(&scout->timer, scout->mapped_ns + backoff_fail(&scout->pace, max_ns));
}

void redis_scout_check_seed(struct redis_scout *scout) {
    scout->checks_seed = true;
    start_over(scout);
}

void redis_scout_reload(struct redis_scout *scout) {
    if (scout->running || scout->failures > 0) {
        start_over(scout);
    }
}

void redis_scout_close(struct redis_scout *scout) {
    redis_connector_close(&scout->connector);
    timer_close(&scout->timer);
}

void redis_scout_finish(struct redis_scout *scout) {
    redis_slots_free(scout->map);
    redis_slots_free(scout->fresh);
}
