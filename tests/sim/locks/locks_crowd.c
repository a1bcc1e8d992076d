/*
 * Many sidecars on store/kv, without faults. Each one starts for a call and exits after it, while
 * the first holds an unrelated lock. Every call must be served, and no lock may be lost or left.
 * - Rush: all call for one name at the same moment, on a server of limited capacity.
 */
#include "locks_world.h"

#define BEGIN_NS NS_PER_S
#define LIMIT_NS (120 * NS_PER_S)
#define AUDIT_NS (100 * NS_PER_MS)

enum { NAME_KEPT, NAME_WANTED };

void crowd_count_request(struct host *host) {
    host->requests++;
    world.requests++;
}

static void on_call(struct world *unused, const struct message *message) {
    (void)unused;
    (void)caller_add(&world.hosts[message->host], message->code, NEVER_NS);
}

static void audit(struct world *unused, const struct message *message) {
    (void)unused;
    int up = 0;
    for (int i = 0; i < world.host_count; i++) {
        up += world.hosts[i].up;
    }
    if (world.now_ns > LIMIT_NS) {
        violate("%d calls are starved", world.caller_count - 1);
    } else if (up > 1) {
        post((struct message){.at_ns = world.now_ns + AUDIT_NS, .call = message->call});
    } else if (lock_table_entry(&world.table, lock_names[NAME_WANTED]) != NULL) {
        violate("a lock is left behind");
    } else {
        world.phase = PHASE_OVER;
    }
}

void crowd_plan(void) {
    world.phase = PHASE_CROWD;
    world.end_ns = NEVER_NS;
    world.name_count = NAMES_MAX;
    world.host_count = (int)rng_between(&world.rng, 4, 12);
    world.service_ns = rng_between(&world.rng, 200, 2000) * NS_PER_US;
    world.hold_ns = random_ns(1, 20);
    for (int i = 0; i < world.name_count; i++) {
        world.names[i].slots = 1;
    }
    for (int i = 0; i < world.host_count; i++) {
        struct host *host = &world.hosts[i];
        *host = (struct host){.index = i,
                              .boot = {0, random_ns(1, 100000), 0},
                              .wall = {0, WALL_NS + random_ns(-50, 50), 0},
                              .config = {.ttl_ns = 10 * NS_PER_S, .changes_max = 32, .brief = true},
                              .lease_ns = 10 * NS_PER_S,
                              .way_ns = random_ns(1, 3)};
        if (i > 0) {
            post((struct message){.at_ns = BEGIN_NS + random_ns(0, 20),
                                  .host = i,
                                  .code = NAME_WANTED,
                                  .call = on_call});
        }
    }
    caller_add(&world.hosts[0], NAME_KEPT, NEVER_NS)->stays = true;
    post((struct message){.at_ns = BEGIN_NS + AUDIT_NS, .call = audit});
}
