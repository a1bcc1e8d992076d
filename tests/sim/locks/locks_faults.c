/* What goes wrong. Each schedule has only some kinds, so that these come often enough to meet. */
#include "locks_world.h"
#include "placements/placements.h"

static int64_t offered_ns; /* in a search: the length of the fault, or the step of a clock */

static int64_t random_span_ns(void) {
    if (world.searched) {
        return offered_ns;
    }
    return random_ns(1, chance(500) ? 3000 : 16000);
}

static void drain(struct host *host) {
    if (host->up && !host->session.draining) {
        disturb(world.now_ns + DOUBT_NS);
        host_drain(host);
    }
}

/* Also a suspend that BOOTTIME counts: callers only look at the clocks. */
static void pause_sidecar(struct host *host) {
    if (chance(300)) {
        host->pauses_at_grant = true;
    } else {
        host_pause(host, random_span_ns());
    }
}

/* A caller that has seen its deadline pass stays stopped. */
static void look_at_clocks(void) {
    LIST_EACH (caller, &world.callers, struct caller, link) {
        caller_trusts(caller);
    }
}

/* A suspend that only the wall clock counts. An assumption: that one isn't set back near it. */
static void freeze(struct host *host) {
    if (world.now_ns < host->no_freeze_ns) {
        return;
    }
    int64_t boot_ns = host_now(host).boot_ns;
    TRACE("S%d: BOOTTIME stands still", host->index);
    look_at_clocks();
    host_pause(host, random_span_ns());
    sim_clock_set(&host->boot, host->paused_ns, boot_ns);
    host->no_step_back_ns = host->paused_ns + DOUBT_NS;
    for (int i = 0; i < world.name_count; i++) { /* an abandoned slot is kept by BOOTTIME */
        if (host->let_go_ns[i] > world.now_ns) {
            host->let_go_ns[i] += host->paused_ns - world.now_ns;
        }
    }
}

static int64_t random_step_ns(void) {
    if (world.searched) {
        return offered_ns;
    }
    return chance(700) ? random_ns(-12000, 12000) : random_ns(-3600000, 3600000);
}

static void step_wall_clock(struct host *host) {
    int64_t by_ns = random_step_ns();
    if (by_ns < 0 && world.now_ns < host->no_step_back_ns) {
        return;
    }
    TRACE("S%d: the wall clock steps by %.3f", host->index, seconds(by_ns));
    look_at_clocks();
    sim_clock_set(&host->wall, world.now_ns, host_now(host).real_ns + by_ns);
    host->clock_set_ns = world.now_ns;
    host->no_freeze_ns = by_ns < 0 ? world.now_ns + DOUBT_NS : host->no_freeze_ns;
    disturb(world.now_ns);
    host_wake(host);
}

static void cut(struct host *host) {
    host->cut_ns = world.now_ns + random_span_ns();
    host->cut_kind = world.searched ? 0 : rng_index(&world.rng, 3);
    TRACE("S%d is cut off until %.3f", host->index, seconds(host->cut_ns));
    disturb(host->cut_ns);
}

static void storm(struct host *host) {
    host->storm_ns = world.now_ns + random_span_ns();
    TRACE("S%d has a bad network until %.3f", host->index, seconds(host->storm_ns));
    disturb(host->storm_ns);
}

static void fail_all(struct host *) {
    void (*fail)(struct host *) = chance(500) ? cut : storm;
    for (int i = 0; i < world.host_count; i++) {
        fail(&world.hosts[i]);
    }
}

static void lose_table(struct host *) {
    store_lose();
}

static void on_copy_used(struct world *, const struct message *message) {
    store_use_copy(message->flag);
}

static void use_copy_later(bool moves) {
    if (!world.has_copy) {
        int64_t at_ns = world.now_ns + (chance(200) ? 0 : random_span_ns());
        store_take_copy();
        disturb(at_ns);
        post((struct message){.at_ns = at_ns, .flag = moves, .call = on_copy_used});
    }
}

static void move_table(struct host *) {
    use_copy_later(!world.one_server);
}

static void set_table_back(struct host *) {
    use_copy_later(false);
}

static void step_store_clock(struct host *) {
    store_step_clock(random_step_ns());
}

static void (*const faults[])(struct host *) = {
    host_stop, drain,    pause_sidecar, freeze,     step_wall_clock, cut,
    storm,     fail_all, lose_table,    move_table, set_table_back,  step_store_clock};
#define KINDS ((int)(sizeof faults / sizeof faults[0]))

static void cut_all(struct host *) {
    for (int i = 0; i < world.host_count; i++) {
        cut(&world.hosts[i]);
    }
}

void faults_offer(struct host *host, bool has_sent) {
    static const struct {
        const char *name;
        void (*make)(struct host *);
        int ms;
        bool after_reply; /* too */
    } offers[] = {
        {"emptied store", lose_table, 0, true},
        {"failover", move_table, 0, false},
        {"failover without the last 10 ms", move_table, 10, false},
        {"failover without the last 5 s", move_table, 5000, false},
        {"table set back", set_table_back, 10, false},
        {"store's clock set back", step_store_clock, -60000, false},
        {"outage", cut_all, 13000, false},
        {"cut host", cut, 13000, false},
        {"wall clock set back", step_wall_clock, -60000, false},
        {"wall clock set forward", step_wall_clock, 60000, false},
        {"shutdown", drain, 0, false},
        {"paused sidecar", pause_sidecar, 13000, true},
        {"suspended host", freeze, 13000, false},
        {"crashed sidecar", host_stop, 0, true},
    };
    for (size_t i = 0; i < sizeof offers / sizeof *offers; i++) {
        bool possible = (has_sent || offers[i].after_reply) && world.now_ns >= host->paused_ns;
        if (possible && placements_offer(offers[i].name)) {
            offered_ns = offers[i].ms * NS_PER_MS;
            offers[i].make(host);
        }
    }
}

static void on_fault(struct world *, const struct message *message) {
    struct message next = *message;
    struct host *host = random_host();
    int kind = rng_index(&world.rng, KINDS);
    if (world.now_ns >= world.end_ns) {
        return;
    }
    while ((world.fault_kinds >> kind & 1) == 0) {
        kind = rng_index(&world.rng, KINDS);
    }
    if (world.now_ns >= host->paused_ns) {
        faults[kind](host);
    }
    next.at_ns += rng_between(&world.rng, 0, chance(200) ? NS_PER_S : world.fault_pause_ns);
    post(next);
}

/* Other writers win for a while, at times for longer than a step may take. */
static void on_rivals(struct world *, const struct message *message) {
    struct message next = *message;
    struct host *host = random_host();
    if (world.now_ns >= world.end_ns) {
        return;
    }
    host->outrun_ns = world.now_ns + (chance(60) ? 12 * host->lease_ns : random_span_ns());
    TRACE("S%d loses against other writers until %.3f", host->index, seconds(host->outrun_ns));
    world.healthy_ns = latest(world.healthy_ns, host->outrun_ns + DOUBT_NS);
    next.at_ns += random_ns(0, 12000);
    post(next);
}

/* Begins or ends a cut that lasts as long as the calls. It excuses the others for one lease. */
static void on_isolation(struct world *, const struct message *message) {
    struct host *host = &world.hosts[0];
    host->isolated = !host->isolated;
    disturb(world.now_ns);
    if (host->isolated) {
        TRACE("S0 is cut off for as long as there are calls");
        host->cut_ns = world.end_ns;
        host->cut_kind = rng_index(&world.rng, 2); /* no request arrives */
        post((struct message){.at_ns = world.end_ns, .call = message->call});
    }
}

void faults_plan(void) {
    if (world.kv && chance(300)) {
        post((struct message){.at_ns = rng_between(&world.rng, 0, world.end_ns / 2),
                              .call = on_rivals});
    }
    if (chance(200)) {
        if (chance(300)) {
            post((struct message){.at_ns = random_ns(0, 20000), .call = on_isolation});
            world.end_ns = latest(world.end_ns, 70 * NS_PER_S);
        }
        return;
    }
    world.callers_ignore_wall = chance(500);
    for (int count = (int)rng_between(&world.rng, 1, 6); count > 0; count--) {
        int kind = rng_index(&world.rng, KINDS);
        world.fault_kinds |= 1U << kind;
        world.callers_ignore_wall &= faults[kind] != freeze;
    }
    world.fault_pause_ns = random_ns(2000, 20000);
    post((struct message){.at_ns = rng_between(&world.rng, 0, world.end_ns / 2), .call = on_fault});
}
