/* Schedules in which a majority of nodes works, but badly. There must be a leader all the time. */
#include "votes.h"

constexpr int STRAINED_EVERY = 8; /* seeds */
constexpr int SAMPLES_PER_TTL = 50;
constexpr int CAPACITY_PER_HOST = 6; /* requests per ttl and node; it needs 3 at rest */
constexpr int64_t RESET_EVERY_NS = 6 * NS_PER_S;
constexpr int64_t RESET_NS = 300 * NS_PER_MS; /* until the host has new connections */

/* Time to acquire, wait for an older lease and renew. Far nodes need room for split votes. */
static int64_t election_ns(const struct votes_strain *strain) {
    return (strain->kind == VOTES_FAR ? 10 : 4) * VOTES_TTL_NS;
}

uint64_t votes_strain_seed(uint64_t from) {
    return from - from % STRAINED_EVERY + STRAINED_EVERY - 1;
}

void votes_strain_plan(struct votes_world *world) {
    struct votes_strain *strain = &world->strain;
    uint64_t seed = world->schedule->seed;
    if (seed != votes_strain_seed(seed)) {
        return;
    }
    strain->kind = (enum votes_strain_kind)(1 + seed / STRAINED_EVERY % (VOTES_STRAIN_KINDS - 1));
    strain->leader_by_ns = world->now_ns + election_ns(strain);
    strain->change_ns = NEVER_NS;
    strain->round_trip_ns = strain->kind == VOTES_FAR ? VOTES_TTL_NS / 5 : 0;
    if (strain->kind == VOTES_SLOW_NODE) {
        strain->lag_ns = VOTES_TTL_NS >> rng_index(&world->rng, 7);
    }
    world->grows = false;
    votes_trace(world, "strain of kind %d", (int)strain->kind);
}

/* Stops the next node, or starts the one that is down. */
static void roll(struct votes_world *world) {
    struct votes_strain *strain = &world->strain;
    size_t node = strain->restarts % world->node_count;
    world->down[node] = !world->down[node];
    if (world->down[node]) {
        votes_trace(world, "node %zu is down", node);
        strain->change_ns = world->now_ns + VOTES_TTL_NS / 5;
        return;
    }
    votes_restart_node(world, node, world->forgets);
    strain->restarts++;
    if (strain->restarts < world->node_count) {
        strain->change_ns = world->now_ns + VOTES_TTL_NS * 3 / 2;
    }
}

static void change(struct votes_world *world, int leader) {
    struct votes_strain *strain = &world->strain;
    strain->change_ns = NEVER_NS;
    if (strain->kind == VOTES_SLOW) {
        votes_trace(world, "the nodes become slow");
        strain->round_trip_ns = VOTES_TTL_NS / 4;
    } else if (strain->kind == VOTES_FLAKY) {
        votes_trace(world, "a minority of nodes goes silent");
        for (size_t i = 0; i < world->node_count / 2; i++) {
            world->down[i] = true;
        }
    } else if (strain->kind == VOTES_ROLLING) {
        roll(world);
    } else {
        votes_trace(world, "host %d hands over", leader);
        strain->leader_by_ns = world->now_ns + election_ns(strain);
        votes_step(world, leader, (struct election_event){.type = EVENT_DRAIN});
    }
}

void votes_strain_sample(struct votes_world *world) {
    struct votes_strain *strain = &world->strain;
    if (world->last_leader >= 0 && world->hosts[world->last_leader].up) {
        votes_read(world, world->last_leader);
    }
    bool led = world->last_lead_ns == world->now_ns;
    bool same = world->grants == strain->grants;
    if (world->now_ns >= strain->leader_by_ns && !(led && same)) {
        votes_violation(world, "availability: a majority of nodes works, but %s",
                        strain->leader_by_ns != 0 ? "nobody is elected" : "the leader is lost");
    } else if (led && !same) {
        if (strain->grants == 0) { /* by then, the leader's key counts on every node */
            strain->change_ns =
                world->now_ns + rng_between(&world->rng, 3 * VOTES_TTL_NS, 4 * VOTES_TTL_NS);
        }
        strain->grants = world->grants;
        strain->leader_by_ns = 0;
    } else if (led && world->now_ns >= strain->change_ns) {
        change(world, world->last_leader);
    }
    votes_plan(world, VOTES_TTL_NS / SAMPLES_PER_TTL, (struct votes_event){.what = VOTES_FAULT});
}

int64_t votes_strain_queue_ns(struct votes_world *world, size_t node) {
    if (world->strain.kind == VOTES_SLOW_NODE && node == 0) {
        return world->strain.lag_ns;
    }
    if (world->strain.kind != VOTES_THROTTLED) {
        return 0;
    }
    int64_t *busy_until_ns = &world->strain.busy_until_ns[node];
    if (*busy_until_ns < world->now_ns) {
        *busy_until_ns = world->now_ns;
    }
    *busy_until_ns += VOTES_TTL_NS / CAPACITY_PER_HOST / world->host_count;
    return *busy_until_ns - world->now_ns;
}

bool votes_strain_loses(struct votes_world *world, int host, size_t node) {
    struct votes_strain *strain = &world->strain;
    if (strain->kind == VOTES_CUT_LINK) {
        return (host == 0 && node == 1) || (host == 1 && node == 0);
    }
    bool lost = strain->kind == VOTES_FLAKY && world->down[0] && !world->down[node] &&
                world->now_ns - strain->lost_ns > VOTES_TTL_NS && rng_chance(&world->rng, 300);
    if (lost) {
        votes_trace(world, "a connection to node %zu goes silent", node);
        strain->lost_ns = world->now_ns;
    }
    return lost;
}

static bool needs_memory(const struct votes_world *world, const struct votes_event *event) {
    struct model_store copy = world->nodes[event->node];
    struct key_result result;
    model_store_apply(&copy, &event->lock, world->now_ns, &result);
    return result.reply.outcome == OUTCOME_YES && event->lock.op != OP_RELEASE;
}

bool votes_strain_fails(struct votes_world *world, struct votes_event *event) {
    enum votes_strain_kind kind = world->strain.kind;
    enum election_reason reason = REASON_STORE_UNREACHABLE;
    if (kind == VOTES_FULL_NODE && event->node == 0 && needs_memory(world, event)) {
        reason = REASON_STORE_REFUSED;
    } else if (kind == VOTES_RESETS && event->host == 0 &&
               world->now_ns % RESET_EVERY_NS < RESET_NS) {
        if (rng_chance(&world->rng, 500)) { /* only the reply is lost */
            model_store_apply(&world->nodes[event->node], &event->lock, world->now_ns,
                              &event->result);
        }
    } else if (kind != VOTES_ROLLING || !world->down[event->node]) {
        return false;
    }
    event->result.reply = (struct store_reply){.outcome = OUTCOME_UNSURE, .reason = reason};
    return true;
}
