/* Chooses the world of a random schedule, and what goes wrong in it. */
#include "nodes_world.h"

constexpr int PPM_MAX = 100000;
constexpr int DAY_MS = 86400000;

static int minority(void) {
    return (world.node_count - 1) / 2;
}

static int random_node(void) {
    return rng_index(&world.rng, world.node_count);
}

static void lose_data(int node) {
    static const char *const verbs[] = {"flushes", "empties", "reverts", "reverts"};
    server_do(node, verbs[rng_index(&world.rng, 4)], "");
}

static void on_snapshot(const struct event *event) {
    server_do(event->index, "saves", "");
}

static void on_node_fault(const struct event *event) {
    struct node *node = &world.nodes[event->index];
    int64_t until_ns = world.now_ns + random_ns(0, 12000);
    if (world.weather == WEATHER_BLACKOUT || chance(600)) {
        lose_data(event->index);
    }
    if (world.weather == WEATHER_MINORITY && chance(700)) {
        *(chance(500) ? &node->down_ns : &node->frozen_ns) = until_ns;
    }
}

static void heal_links(struct host *host) {
    for (int i = 0; i < world.node_count; i++) {
        host->links[i].state = LINK_UP;
        host->links[i].extra_ns = 0;
    }
}

/* Mostly, a bare majority is left. */
static void cut_links(struct host *host) {
    int count = chance(800) ? minority() : rng_index(&world.rng, world.node_count + 1);
    int first = random_node();
    heal_links(host);
    for (int i = 0; i < count; i++) {
        host->links[(first + i) % world.node_count].state =
            (enum link_state)rng_between(&world.rng, LINK_REFUSES, LINK_DROPS_REPLIES);
    }
    if (chance(250)) {
        host->links[random_node()].extra_ns = random_ns(0, chance(500) ? 500 : 6000);
    }
    TRACE("%s is cut off from %d nodes, beginning with %d", host->name, count, first);
}

static void on_storm(const struct event *event) {
    struct host *host = random_host();
    cut_links(random_host());
    if (chance(60)) {
        host->paused_ns = max_i64(host->paused_ns, world.now_ns + random_ns(0, 15000));
    } else if (chance(80)) {
        host_restart(host);
    } else if (chance(30) && world.workload != &jobs_workload) {
        sim_clock_set(&host->wall, world.now_ns, host_now(host).real_ns + random_ns(-90000, 90000));
    }
    if (chance(150)) {
        server_do(random_node(), chance(400) ? "fills" : "recovers", "");
    }
    if (chance(event->index)) {
        if (world.weather == WEATHER_AMNESIA) {
            lose_data(random_node());
        } else if (chance(300)) {
            server_do(random_node(), "restarts", "");
        } else {
            world.nodes[random_node()].ahead_ns = random_ns(-DAY_MS, DAY_MS);
        }
    }
}

static void on_end(const struct event *) {
    TRACE("the faults are over");
    world.mishaps = 0;
    for (int i = 0; i < world.node_count; i++) {
        server_do(i, "recovers", "");
    }
    for (int i = 0; i < world.host_count; i++) {
        heal_links(&world.hosts[i]);
    }
}

static void plan_storm(void) {
    int64_t pause_ms = rng_between(&world.rng, 1000, 8000);
    int node_faults = (int)rng_between(&world.rng, 30, 400);
    world.mishaps = chance(500) ? 0 : (int)rng_between(&world.rng, 5, 80);
    for (int64_t at_ns = 0; at_ns < world.end_ns; at_ns += random_ns(0, pause_ms)) {
        post((struct event){.at_ns = at_ns, .call = on_storm, .index = node_faults});
    }
    post((struct event){.at_ns = world.end_ns, .call = on_end});
    world.nodes[random_node()].hidden = chance(100);
    if (world.node_count > REDLOCK_NODES_MIN && chance(150)) {
        world.hosts[0].node_count--; /* the list is being changed */
    }
    for (int i = 0; i < world.host_count; i++) {
        struct host *host = &world.hosts[i];
        cut_links(host);
        if (world.workload == &locks_workload && chance(200)) {
            host->config.ttl_ns = random_ns(3000, 10000);
        }
        if (world.weather == WEATHER_STORM) {
            host->config.efficiency = chance(150);
        }
    }
}

static void plan_hosts(void) {
    /* Jobs allow for ten minutes between the hosts. */
    int64_t apart_ms = world.workload == &jobs_workload ? 290000 : DAY_MS;
    bool loses_nothing = world.weather == WEATHER_CALM || world.weather == WEATHER_STORM;
    for (int i = 0; i < world.host_count; i++) {
        struct host *host = &world.hosts[i];
        host->node_count = world.node_count;
        host->boot.ppm = host->wall.ppm = PPM_MAX * rng_between(&world.rng, -1, 1);
        host->wall.value_ns += chance(200) ? random_ns(-apart_ms, apart_ms) : random_ns(-500, 500);
        if (loses_nothing && chance(150)) {
            host->config.token_floor = TOKEN_MAX / 2 + (uint64_t)i * 1000;
        }
    }
}

void faults_plan(bool only_races, bool lasting) {
    static const enum weather mix[] = {WEATHER_CALM,     WEATHER_RACE,   WEATHER_MINORITY,
                                       WEATHER_BLACKOUT, WEATHER_STORM,  WEATHER_AMNESIA,
                                       WEATHER_AMNESIA,  WEATHER_AMNESIA};
    world.weather = mix[rng_index(&world.rng, sizeof mix / sizeof mix[0])];
    /* A job may run twice if its record is lost and nobody can write it back. */
    if (world.weather == WEATHER_AMNESIA && (world.workload == &jobs_workload || chance(200))) {
        world.weather = WEATHER_STORM;
    }
    if (only_races) {
        world.weather = WEATHER_RACE;
    } else if (lasting) {
        world.weather = WEATHER_LASTING;
        world.lasting = (enum lasting)rng_between(&world.rng, LASTING_DOWN, LASTING_RESETS);
    }
    bool races = world.weather == WEATHER_RACE;
    world.node_count = chance(500) ? 3 : (int)rng_between(&world.rng, 4, NODES_MAX);
    world.host_count = (int)rng_between(&world.rng, 2, races ? HOSTS_MAX : 3);
    if (world.lasting == LASTING_DOWN && world.workload == &locks_workload) {
        world.host_count = HOSTS_MAX;
    } else if (world.lasting != LASTING_NONE) {
        world.host_count = 3;
    }
    world.way_ns = chance(300) ? 300 * NS_PER_US : random_ns(1, 20);
    world.end_ns = world.weather <= WEATHER_RACE ? 3 * NS_PER_S : random_ns(12000, 35000);
    TRACE("weather %d, %d nodes, %d hosts", world.weather, world.node_count, world.host_count);
    plan_hosts();
    if (chance(200)) {
        world.nodes[random_node()].ahead_ns = random_ns(0, DAY_MS);
    }
    int64_t fault_ns = rng_between(&world.rng, 5 * NS_PER_S, world.end_ns);
    for (int i = 0; i < world.node_count; i++) {
        post((struct event){.at_ns = random_ns(0, 15000), .call = on_snapshot, .index = i});
        if (races && i < minority() && chance(500)) {
            world.nodes[i].down_ns = NEVER_NS;
        } else if (world.weather == WEATHER_MINORITY && i < minority()) {
            post((struct event){.at_ns = fault_ns, .call = on_node_fault, .index = i});
            post(
                (struct event){.at_ns = random_ns(5000, 20000), .call = on_node_fault, .index = i});
        } else if (world.weather == WEATHER_BLACKOUT && chance(850)) {
            post((struct event){
                .at_ns = fault_ns + random_ns(0, 50), .call = on_node_fault, .index = i});
        }
    }
    if (world.weather >= WEATHER_STORM) {
        plan_storm();
    } else if (world.weather == WEATHER_LASTING) {
        lasting_plan();
    }
}
