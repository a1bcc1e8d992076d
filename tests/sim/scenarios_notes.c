/* Schedules against election/shortcuts.c. */
#include "scenario.h"

#include "faults.h"
#include "host.h"
#include "past.h"
#include "session.h"
#include "store_faults.h"

/* Soon after the next message of this stage, its session ends without a word. */
static void doom(struct world *world, enum session_stage stage) {
    world->doomed_stage = (int)stage;
}

static void pause_host(struct world *world, struct host *host, int64_t time_ns) {
    if (rng_chance(&world->rng, 400) || !faults_vm_pause(world, host, time_ns)) {
        host_pause(world, host, time_ns, false);
    }
}

/* The leader notices at once. */
static void lose_connection(struct world *world, struct host *leader) {
    struct store_copy copy = past_before(world, scenario_ttl_share(world, 0, 100));
    switch (rng_index(&world->rng, 5)) {
    case 0:
        store_restart(world, false);
        break;
    case 1:
        store_promote(world, &copy, 0);
        break;
    case 2:
        break; /* only its own end is closed, as after an error of another election */
    default:
        session_end(world, leader->seat.session);
        break;
    }
    leader->seat.terminated = rng_chance(&world->rng, 200);
    session_lost(world, leader);
}

/* --- A comeback, which may lose its lock again ------------------------------------------------ */

static void start_comeback(struct world *world, struct host *leader) {
    static const enum session_stage stages[] = {STAGE_OVER, STAGE_MINT, STAGE_RAISE, STAGE_PROBE};
    lose_connection(world, leader);
    faults_cut(world, leader, scenario_ttl_share(world, 0, 50));
    doom(world, stages[rng_index(&world->rng, 4)]);
    scenario_done(world);
}

/* --- A host sleeps on its notes while another leads, and the store forgets that --------------- */

static void forget_grant(struct world *world, const struct message *) {
    const struct store_copy *copy = &world->scenario.copy;
    int kind = rng_index(&world->rng, 3);
    if (kind == 0) {
        store_promote(world, copy, 0);
    } else {
        session_end(world, world->store.key.session);
    }
    if (kind == 1 && !copy->record.clean) {
        world_trace(world, "  store: the row is restored from a dump");
        world->store.record = copy->record;
        world->store.record.revision = ++world->revisions;
    }
    scenario_done(world);
}

static void fall_asleep(struct world *world, const struct message *message) {
    int64_t time_ns = scenario_ttl_share(world, 60, 250);
    pause_host(world, &world->hosts[message->host], time_ns);
    world_call(world, time_ns - NS_PER_MS, forget_grant, 0, 0);
}

static void start_sleeper(struct world *world, struct host *leader) {
    lose_connection(world, leader);
    world->scenario.copy = past_before(world, 0);
    if (rng_chance(&world->rng, 500)) {
        world_call(world, rng_between(&world->rng, 0, 15 * NS_PER_MS), fall_asleep, leader->index,
                   0);
        return;
    }
    int64_t time_ns = scenario_ttl_share(world, 10, 50);
    host_pause(world, leader, time_ns, false);
    world_call(world, time_ns, fall_asleep, scenario_pick_other(world)->index, 0);
}

/* The leader sleeps until after its lease, and doesn't notice that its session has ended. */
static void start_late_mark(struct world *world, struct host *leader) {
    int64_t time_ns = scenario_ttl_share(world, 100, 250);
    world->scenario.copy = past_before(world, 0);
    session_end(world, leader->seat.session);
    pause_host(world, leader, time_ns);
    world_call(world, time_ns - NS_PER_MS, forget_grant, 0, 0);
}

/* --- The leader loses its connection again and again ------------------------------------------ */

static void lose_again(struct world *world, const struct message *message) {
    struct host *host = &world->hosts[message->host];
    if (message->number == 0 || world->now_ns >= world->plan.chaos_until_ns) {
        scenario_done(world);
        return;
    }
    if (host_is_awake(world, host) && host->vm_paused_at_ns == 0) {
        lose_connection(world, host);
    }
    world_call(world, scenario_ttl_share(world, 10, 120), lose_again, host->index,
               message->number - 1);
}

static void start_resets(struct world *world, struct host *leader) {
    world_call(world, 0, lose_again, leader->index, LOSSES_ALLOWED + 2);
}

/* --- A holder is watched during a pause, renews, and then loses its lock ---------------------- */

static void start_watched(struct world *world, struct host *leader) {
    int64_t time_ns = scenario_ttl_share(world, 50, 250);
    session_spare(world, leader->seat.session, time_ns);
    pause_host(world, leader, time_ns);
    doom(world,
         leader->config.session_lock && rng_chance(&world->rng, 600) ? STAGE_TOUCH : STAGE_PROBE);
    scenario_done(world);
}

/* --- The leader's host is gone ---------------------------------------------------------------- */

static void start_gone(struct world *world, struct host *leader) {
    int64_t time_ns = scenario_ttl_share(world, 50, 300);
    faults_cut(world, leader, time_ns);
    faults_crash(world, leader, time_ns);
    scenario_done(world);
}

void scenario_notes(struct world *world, const struct message *message) {
    static void (*const starts[])(struct world *, struct host *) = {
        start_comeback, start_sleeper, start_watched, start_gone, start_late_mark, start_resets};
    struct host *leader = scenario_find_leader(world);
    if (world->now_ns >= world->plan.chaos_until_ns) {
        return;
    }
    if (leader == nullptr) {
        scenario_again(world, message, 20 * NS_PER_MS);
        return;
    }
    starts[rng_index(&world->rng, sizeof starts / sizeof starts[0])](world, leader);
}
