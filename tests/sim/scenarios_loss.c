/* Lost locks, and what happens to the next grant. */
#include "scenario.h"

#include "faults.h"
#include "host.h"
#include "past.h"
#include "store_faults.h"

/* --- The leader is cut off, then the key is lost ---------------------------------------------- */

static void lose_now(struct world *world, const struct message *) {
    faults_lose_key(world, rng_index(&world->rng, LOSSES));
    scenario_done(world);
}

void scenario_lose(struct world *world, const struct message *message) {
    struct host *leader = scenario_find_leader(world);
    if (!leader) {
        scenario_again(world, message, 20 * NS_PER_MS);
        return;
    }
    faults_cut(world, leader, scenario_ttl_share(world, 100, 300));
    world_call(world,
               rng_chance(&world->rng, 700) ? scenario_ttl_share(world, 0, 10)
                                            : scenario_ttl_share(world, 0, 80),
               lose_now, 0, 0);
}

/* --- After a clean handover, the data from before it is restored ------------------------------ */

static bool fall_back_by(struct world *world, int kind) {
    struct store_copy *copy = &world->scenario.copy;
    bool behind = rng_chance(&world->rng, 500);
    switch (kind) {
    case 0:
        store_promote(world, copy, behind ? -scenario_ttl_share(world, 10, 95) : 0);
        return true;
    case 1:
        store_restore(world, copy);
        return true;
    case 2:
        store_promote_back(world, copy);
        return true;
    default:
        return store_roll_back(world, copy, rng_chance(&world->rng, 500));
    }
}

static void fall_back_now(struct world *world, const struct message *) {
    fall_back_by(world, world->scenario.kind);
    scenario_done(world);
}

static void fall_back_led(struct world *world, const struct message *message) {
    struct host *leader = scenario_find_leader(world);
    struct scenario *scenario = &world->scenario;
    if (!leader || !past_clean(world, &scenario->copy) ||
        scenario->copy.record.token >= leader->published.token) {
        scenario_again(world, message, 20 * NS_PER_MS);
        return;
    }
    scenario->kind = rng_index(&world->rng, 4);
    faults_cut(world, leader, scenario_ttl_share(world, 100, 300));
    if (scenario->kind < 3) {
        scenario_crash_others(
            world, scenario_ttl_share(world, 2, 20)); /* restarted processes have seen no token */
    }
    world_call(world, rng_between(&world->rng, 0, 5 * NS_PER_MS), fall_back_now, 0, 0);
}

void scenario_fall_back(struct world *world, const struct message *message) {
    struct host *leader = scenario_find_leader(world);
    if (!leader) {
        scenario_again(world, message, 20 * NS_PER_MS);
        return;
    }
    if (rng_chance(&world->rng, 700)) {
        faults_leave(world, leader, rng_chance(&world->rng, 300));
    }
    world_call(world, scenario_ttl_share(world, 20, 300), fall_back_led, 0, 0);
}

/* --- The lock is lost, and so are the replies to the next candidates -------------------------- */

static void retry_lose(struct world *world, const struct message *message) {
    faults_lose_key(world, rng_index(&world->rng, LOSSES));
    if (message->number > 0) {
        world_call(world, scenario_ttl_share(world, 5, 120), retry_lose, 0, message->number - 1);
    } else {
        scenario_done(world);
    }
}

void scenario_retry(struct world *world, const struct message *message) {
    struct host *leader = scenario_find_leader(world);
    if (!leader) {
        scenario_again(world, message, 20 * NS_PER_MS);
        return;
    }
    faults_cut(world, leader, scenario_ttl_share(world, 100, 300));
    for (int i = 0; i < world->plan.hosts; i++) {
        if (i != leader->index && rng_chance(&world->rng, 800)) {
            faults_deafen(world, &world->hosts[i], scenario_ttl_share(world, 10, 80));
        }
    }
    world_call(world, scenario_ttl_share(world, 0, 10), retry_lose, 0,
               rng_chance(&world->rng, 300) ? 1 : 0);
}

/* --- A grant that never led is released ------------------------------------------------------- */

static void unled_leave(struct world *world, const struct message *message) {
    for (int i = 0; i < world->plan.hosts; i++) {
        struct host *host = &world->hosts[i];
        if (host_is_awake(world, host) && host->published.state == STATE_PENDING) {
            faults_leave(world, host, rng_chance(&world->rng, 500));
            scenario_done(world);
            return;
        }
    }
    scenario_again(world, message, 5 * NS_PER_MS);
}

void scenario_unled(struct world *world, const struct message *message) {
    struct host *leader = scenario_find_leader(world);
    if (!leader) {
        scenario_again(world, message, 20 * NS_PER_MS);
        return;
    }
    faults_cut(world, leader, scenario_ttl_share(world, 100, 300));
    faults_lose_key(world, rng_index(&world->rng, LOSSES));
    world_call(world, scenario_ttl_share(world, 0, 30), unled_leave, 0, 0);
}

/* --- A grant with a short ttl comes between a long lease and the next grant ------------------- */

static void short_grant_ends(struct world *world, const struct message *message) {
    for (int i = 0; i < world->plan.hosts; i++) {
        struct host *host = &world->hosts[i];
        if (host->published.state == STATE_PENDING &&
            host->config.ttl_ns < world->plan.ttl_max_ns) {
            if (message->number == 0 && world->plan.kind != KIND_CAS &&
                rng_chance(&world->rng, 300)) {
                store_delete_record(world); /* its next renewal writes a new one */
                world_call(world, host->config.ttl_ns / 2, message->call, 0, 1);
                return;
            }
            if (rng_chance(&world->rng, 700)) {
                faults_crash(world, host, 2 * world->plan.ttl_max_ns);
            } else {
                faults_leave(world, host, true);
            }
            scenario_done(world);
            return;
        }
    }
    scenario_again(world, message, 2 * NS_PER_MS);
}

void scenario_short_grant(struct world *world, const struct message *message) {
    struct host *leader = scenario_find_leader(world);
    int64_t ttl_ns = world->plan.ttl_max_ns;
    if (!leader || leader->config.ttl_ns < ttl_ns) {
        if (leader && world->scenario.tries % 50 == 0) {
            faults_leave(world, leader, false);
        }
        scenario_again(world, message, 20 * NS_PER_MS);
        return;
    }
    faults_cut(world, leader, scenario_ttl_share(world, 100, 200));
    for (int i = 0; i < world->plan.hosts; i++) {
        struct host *host = &world->hosts[i];
        if (host != leader && host->config.ttl_ns == ttl_ns) {
            faults_deafen(world, host, scenario_ttl_share(world, 30, 80));
        }
    }
    faults_lose_key(world, rng_index(&world->rng, 2));
    world_call(world, NS_PER_MS, short_grant_ends, 0, 0);
}
