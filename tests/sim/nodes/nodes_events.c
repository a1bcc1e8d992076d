/* Virtual time, and the life of the sidecars. */
#include "nodes_world.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int EVENTS_MAX = 20000;
constexpr int TURNS_MAX = 300000;
constexpr int64_t OVERTIME_NS = 200 * NS_PER_S;

struct world world;
static struct event heap[EVENTS_MAX];
static size_t event_count;
static uint64_t posted;
static int64_t due_ns[HOSTS_MAX];

void trace_line(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    printf("%10.4f ", (double)world.now_ns / NS_PER_S);
    vprintf(format, arguments);
    va_end(arguments);
    putchar('\n');
}

void violate(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    if (world.violation[0] == '\0') {
        vsnprintf(world.violation, sizeof world.violation, format, arguments);
    }
    va_end(arguments);
}

/* --- Events ----------------------------------------------------------------------------------- */

static bool is_before(const struct event *one, const struct event *other) {
    return one->at_ns != other->at_ns ? one->at_ns < other->at_ns : one->order < other->order;
}

void post(struct event event) {
    assert(event_count < EVENTS_MAX);
    event.order = posted++;
    size_t at = event_count++;
    for (; at > 0 && is_before(&event, &heap[(at - 1) / 2]); at = (at - 1) / 2) {
        heap[at] = heap[(at - 1) / 2];
    }
    heap[at] = event;
}

static struct event take_event(void) {
    struct event first = heap[0];
    struct event last = heap[--event_count];
    size_t at = 0;
    for (size_t child = 1; child < event_count; child = 2 * at + 1) {
        child += child + 1 < event_count && is_before(&heap[child + 1], &heap[child]);
        if (!is_before(&heap[child], &last)) {
            break;
        }
        heap[at] = heap[child];
        at = child;
    }
    heap[at] = last;
    return first;
}

/* --- Sidecars --------------------------------------------------------------------------------- */

struct instant host_now(const struct host *host) {
    struct instant now = {.boot_ns = sim_clock_read(&host->boot, world.now_ns)};
    now.real_ns = sim_clock_read(&host->wall, world.now_ns);
    return now;
}

void host_start(struct host *host) {
    static char names[NODES_MAX][2] = {"0", "1", "2", "3", "4"};
    host->life++;
    host->list =
        (struct redlock_node_list){.count = (size_t)host->node_count, .all = host->all_names};
    char *end = host->all_names;
    for (int i = 0; i < host->node_count; i++) {
        host->list.names[i] = names[host->first_node + i];
        end = stpcpy(stpcpy(end, i > 0 ? "," : ""), host->list.names[i]);
    }
    host->fanout = (struct fanout){
        .list = &host->list, .send = network_send, .context = host, .random = rng_next(&world.rng)};
    world.workload->start(host);
    due_ns[host - world.hosts] = 0;
}

static void stop_host(struct host *host) {
    fanout_finish(&host->fanout);
    world.workload->stop(host);
}

void host_restart(struct host *host) {
    TRACE("%s restarts", host->name);
    stop_host(host);
    host_start(host);
}

static void run_host(struct host *host) {
    fanout_tick(&host->fanout, host_now(host).boot_ns);
    int64_t next_ns = world.workload->run != nullptr ? world.workload->run(host) : NEVER_NS;
    next_ns = min_i64(next_ns, fanout_due_ns(&host->fanout));
    due_ns[host - world.hosts] = sim_clock_reach(&host->boot, next_ns);
}

/* --- One schedule ----------------------------------------------------------------------------- */

void world_reset(const struct workload *workload, uint64_t seed, bool trace) {
    memset(&world, 0, sizeof world);
    world.rng.state = rng_mix(seed + 1);
    world.trace = trace;
    world.workload = workload;
    for (int i = 0; i < HOSTS_MAX; i++) {
        struct host *host = &world.hosts[i];
        host->name[0] = (char)('A' + i);
        host->outcome = "idle";
        host->boot.value_ns = 1000 * NS_PER_S;
        host->wall.value_ns = WALL_NS;
        host->config.ttl_ns = 10 * NS_PER_S;
        host->config.changes_max = LOCK_CHANGES_MAX;
    }
    for (int i = 0; i < NODES_MAX; i++) {
        server_do(i, "reset", "");
    }
    workload->reset();
}

static void deliver(struct event event) {
    struct host *host = event.host;
    if (host != nullptr && host->paused_ns > world.now_ns) {
        event.at_ns = host->paused_ns;
        post(event);
        return;
    }
    if (host == nullptr || event.life == 0 || event.life == host->life) {
        event.call(&event);
    }
    if (host != nullptr) {
        due_ns[host - world.hosts] = 0;
    }
    free(event.data);
}

static void turn(void) {
    int64_t next_ns = event_count > 0 ? heap[0].at_ns : NEVER_NS;
    struct host *first = nullptr;
    for (int i = 0; i < world.host_count; i++) {
        int64_t host_ns = max_i64(due_ns[i], world.hosts[i].paused_ns);
        if (host_ns < next_ns) {
            next_ns = host_ns;
            first = &world.hosts[i];
        }
    }
    world.now_ns = max_i64(world.now_ns, next_ns);
    if (first != nullptr) {
        run_host(first);
    } else if (event_count > 0) {
        deliver(take_event());
    }
}

static bool is_over(void) {
    return world.now_ns > world.end_ns &&
           (world.weather == WEATHER_STORY || world.workload->is_over());
}

void world_play(void) {
    for (int turns = 0; world.violation[0] == '\0' && !is_over(); turns++) {
        if (world.now_ns > world.end_ns + OVERTIME_NS) {
            violate("a call starves");
        } else if (turns == TURNS_MAX) {
            violate("it never comes to rest");
        } else {
            turn();
        }
    }
    for (int i = 0; i < world.host_count; i++) {
        stop_host(&world.hosts[i]);
    }
    while (event_count > 0) {
        free(heap[--event_count].data);
    }
}
