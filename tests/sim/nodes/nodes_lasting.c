/* Faults that go on until long after the last call. The workloads judge progress meanwhile. */
#include "nodes_world.h"

constexpr int64_t OUTLASTS_NS = 60 * NS_PER_S;
constexpr int64_t LEASE_NS = 12 * NS_PER_S; /* on the slowest clock */
constexpr int64_t POLL_NS = 4 * NS_PER_S;   /* the same */
constexpr int64_t RESET_NS = 50 * NS_PER_MS;

static bool is_repaired(void) {
    return world.now_ns >= world.end_ns + OUTLASTS_NS;
}

static void on_full(const struct event *event) {
    server_do(event->index, "fills", "");
}

/* The others need this node now, and it has no vote at first. */
static void on_restart(const struct event *event) {
    server_do(event->index, chance(500) ? "restarts" : "empties", "");
    world.settled_ns = world.now_ns + POLL_NS + LEASE_NS;
    world.delay_ns = POLL_NS + LEASE_NS; /* a sidecar that was idle starts to watch it late */
}

static void on_slow(const struct event *event) {
    int64_t extra_ns = random_ns(50, chance(700) ? 200 : 1200);
    TRACE("node %d is slow", event->index);
    for (int i = 0; i < world.host_count; i++) {
        world.hosts[i].links[event->index].extra_ns = extra_ns;
    }
}

static void on_repair(const struct event *event) {
    event->host->links[event->index].state = LINK_UP;
}

/* Cuts A off from node 0, or B from node 1. If both nodes were left with a holder of the same lock,
 * no majority could grant it. The manual states that limit, so B waits until it holds nothing. */
static void on_cut(const struct event *event) {
    struct host *host = event->host;
    struct link *link = &host->links[event->index];
    struct event next = *event;
    if (event->index == 1 &&
        (link->arrival_ns >= world.now_ns || server_do(1, "holds", host->name) > 0)) {
        next.at_ns += 100 * NS_PER_MS;
    } else {
        TRACE("%s is cut off from node %d", host->name, event->index);
        link->state = chance(500) ? LINK_REFUSES : LINK_DROPS;
        host->impaired = world.workload == &locks_workload;
        world.settled_ns = world.now_ns + LEASE_NS;
        world.delay_ns = 3 * POLL_NS;
        next.at_ns = world.end_ns + OUTLASTS_NS;
        next.call = on_repair;
    }
    post(next);
}

/* For a moment, requests are made, but their replies are lost with the connection. */
static void on_reset(const struct event *event) {
    struct host *host = event->host;
    struct event next = *event;
    bool begins = host->links[0].state == LINK_UP;
    host->impaired = true;
    for (int i = 0; i < world.node_count; i++) {
        host->links[i].state = begins ? LINK_RESETS : LINK_UP;
    }
    next.at_ns += begins ? RESET_NS : random_ns(200, 2000);
    if (begins || !is_repaired()) {
        post(next);
    }
}

void lasting_plan(void) {
    int64_t at_ns = random_ns(0, 15000);
    world.delay_ns = NS_PER_S;
    TRACE("lasting fault %d", world.lasting);
    for (int i = 0; i < (world.node_count - 1) / 2; i++) {
        if (world.lasting == LASTING_DOWN) {
            world.nodes[i].down_ns = NEVER_NS;
        } else if (world.lasting == LASTING_FULL) {
            post((struct event){.at_ns = at_ns, .call = on_full, .index = i});
        } else if (world.lasting == LASTING_SLOW) {
            post((struct event){.at_ns = at_ns, .call = on_slow, .index = i});
        }
    }
    if (world.lasting == LASTING_FULL && chance(600)) {
        post((struct event){.at_ns = at_ns + random_ns(0, 8000), .call = on_restart, .index = 2});
    } else if (world.lasting == LASTING_CUT) {
        post((struct event){.at_ns = at_ns, .call = on_cut, .host = &world.hosts[0], .index = 0});
        post((struct event){.at_ns = at_ns, .call = on_cut, .host = &world.hosts[1], .index = 1});
    } else if (world.lasting == LASTING_RESETS) {
        world.delay_ns = POLL_NS + NS_PER_S; /* the first waiter may miss its turn */
        post((struct event){.at_ns = at_ns, .call = on_reset, .host = &world.hosts[0]});
    }
}

bool lasting_is_overdue(const struct host *host, int64_t due_ns) {
    return world.weather == WEATHER_LASTING && !host->impaired &&
           world.now_ns > max_i64(due_ns, world.settled_ns) + world.delay_ns;
}
