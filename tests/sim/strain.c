#include "strain.h"

#include "faults.h"
#include "readers.h"

constexpr int SAMPLES_PER_TTL = 50;
constexpr int FIRST_LEADER_TTLS = 7; /* to start, acquire, wait for an older lease, and renew */
constexpr int HANDOVER_TTLS = 2;     /* after the last validity */
constexpr int CAPACITY_PER_HOST = 5; /* requests per ttl; it needs 3 at rest */

/* Give or take a half. */
static void set_round_trip(struct world *world, int64_t mean_ns) {
    world_trace(world, "round trips take about %.3f ms", (double)mean_ns / 1e6);
    world->network.min_ns = mean_ns / 4;
    world->network.max_ns = mean_ns * 3 / 4;
}

static void slow_down(struct world *world, const struct message *) {
    set_round_trip(world, world->plan.ttl_max_ns / 4);
}

/* Without a clean mark, the next leader must wait for W. A server that hides its name can't prove a
 * mark, and a grant that skipped its own wait (efficiency mode) may not write one until W is over.
 */
static int64_t handover_ns(const struct world *world) {
    const struct plan *plan = &world->plan;
    bool nameless = world->store.server.run == 0;
    bool early = plan->efficiency && world->now_ns - world->first_lead_ns < plan->wait_ns;
    return (1 + HANDOVER_TTLS) * plan->ttl_max_ns + (nameless || early ? plan->wait_ns : 0);
}

static void hand_over(struct world *world, const struct message *) {
    int leader = readers_leader(world);
    if (leader >= 0) {
        faults_leave(world, &world->hosts[leader], false);
        world->strain.leader_by_ns = world->now_ns + handover_ns(world);
    }
}

static void on_first_leader(struct world *world) {
    int64_t after_ns = rng_between(&world->rng, 1, 2 * world->plan.ttl_max_ns);
    world_call(world, after_ns, world->plan.strain == STRAIN_SLOW ? slow_down : hand_over, 0, 0);
}

/* Only the start and a handover may leave a gap, or bring a new token. */
static void check_leader(struct world *world, const struct message *message) {
    struct strain *strain = &world->strain;
    int leader = readers_leader(world);
    uint64_t token = leader < 0 ? 0 : world->hosts[leader].published.token;
    if (world->now_ns >= strain->leader_by_ns && (token == 0 || token != strain->token)) {
        world_violation(world, "availability: the store works, but %s",
                        strain->leader_by_ns != 0 ? "nobody is elected" : "the leader is lost");
    } else if (token != 0 && token != strain->token) {
        if (strain->token == 0) {
            on_first_leader(world);
        }
        strain->token = token;
        strain->leader_by_ns = 0;
    }
    world_call(world, world->plan.ttl_max_ns / SAMPLES_PER_TTL, message->call, 0, 0);
}

void strain_begin(struct world *world) {
    world_count(world, STAT_STRAINED);
    world->strain.leader_by_ns = FIRST_LEADER_TTLS * world->plan.ttl_max_ns;
    if (world->plan.strain == STRAIN_FAR) {
        set_round_trip(world, world->plan.ttl_max_ns / 5);
    }
    world_call(world, NS_PER_MS, check_leader, 0, 0);
}

int64_t strain_arrival_ns(struct world *world, int64_t at_ns) {
    struct strain *strain = &world->strain;
    if (world->plan.strain != STRAIN_THROTTLED) {
        return at_ns;
    }
    if (strain->busy_until_ns < at_ns) {
        strain->busy_until_ns = at_ns;
    }
    strain->busy_until_ns += world->plan.ttl_max_ns / CAPACITY_PER_HOST / world->plan.hosts;
    return strain->busy_until_ns;
}
