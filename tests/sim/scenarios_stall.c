/* Schedules in which PostgreSQL answers reads but can't commit, as without its disk or standbys. */
#include "scenario.h"

#include "base/minmax.h"
#include "faults.h"
#include "host.h"
#include "past.h"
#include "session.h"
#include "store_faults.h"

/* A random share of the ttl that ends with the faults at the latest. */
static int64_t fault_time_ns(struct world *world, int64_t low_percent, int64_t high_percent) {
    return min_i64(scenario_ttl_share(world, low_percent, high_percent),
                   world->plan.chaos_until_ns - world->now_ns);
}

/* The promise doesn't cover a replaced primary if a sidecar's renewals only read. */
static bool all_commit(const struct world *world) {
    for (int i = 0; i < world->plan.hosts; i++) {
        if (!world->hosts[i].commits) {
            return false;
        }
    }
    return true;
}

static void recover(struct world *world, const struct message *) {
    scenario_done(world);
}

static void stop_old_primary(struct world *world, const struct message *) {
    world_trace(world, "  store: the replaced primary stops");
    session_stop_old_primary(world);
    scenario_done(world);
}

/* The leader stays with the old primary. Most other hosts lose their connections. */
static void replace(struct world *world, const struct message *) {
    if (world->stall.server != world->servers) {
        scenario_done(world); /* another fault has ended the stall */
        return;
    }
    int64_t lag_ns = rng_chance(&world->rng, 700) ? 0 : scenario_ttl_share(world, 0, 100);
    struct store_copy copy = past_before(world, lag_ns);
    world_count(world, STAT_SCENARIO_REPLACED);
    session_keep_old_primary(world);
    store_promote(world, &copy, 0);
    world_trace(world, "  store: the replaced primary still answers");
    world->stall.reached_until_ns = world->now_ns + scenario_ttl_share(world, 0, 100);
    for (int i = 0; i < world->plan.hosts; i++) {
        struct host *host = &world->hosts[i];
        if (i != world->scenario.leader && host_is_awake(world, host) &&
            host->vm_paused_at_ns == 0 && rng_chance(&world->rng, 800)) {
            session_lost(world, host);
        }
    }
    world_call(world, fault_time_ns(world, 100, 500), stop_old_primary, 0, 0);
}

void scenario_stall(struct world *world, const struct message *message) {
    struct host *leader = scenario_find_leader(world);
    if (world->now_ns >= world->plan.chaos_until_ns) {
        return;
    }
    if (leader == nullptr && rng_chance(&world->rng, 950)) {
        scenario_again(world, message, 20 * NS_PER_MS);
        return;
    }
    int64_t time_ns = fault_time_ns(world, 5, 250);
    world_count(world, STAT_SCENARIO_STALL);
    world_trace(world, "  store: commits hang for %lld ms", (long long)(time_ns / NS_PER_MS));
    world->stall.server = world->servers;
    world->stall.until_ns = world->now_ns + time_ns;
    if (leader != nullptr && rng_chance(&world->rng, 200)) {
        faults_leave(world, leader, rng_chance(&world->rng, 500));
    }
    if (all_commit(world) && rng_chance(&world->rng, 600)) {
        world_call(world, rng_between(&world->rng, 0, time_ns - 1), replace, 0, 0);
    } else {
        world_call(world, time_ns, recover, 0, 0);
    }
}
