#include "world.h"

#include "app.h"
#include "checks.h"
#include "links.h"
#include "replica.h"
#include "story.h"

#include <assert.h>
#include <stddef.h>
#include <string.h>

constexpr int64_t DRIFT_NS = 900 * NS_PER_MS;
/* A machine runs for a moment around its pause. Otherwise a Redlock round would take the replies
 * from before the pause for its own, because they have the same BOOTTIME. */
constexpr int64_t AWAKE_NS = NS_PER_MS;

void world_start(struct world *world) {
    memset(world, 0, sizeof *world);
    world->now_ns = START_NS;
    world->last_token = FIRST_TOKEN;
    world->watcher = -1;
    world->leader.who = -1;
    scope.store->start_servers(world);
    for (int who = 0; who < scope.replicas; who++) {
        struct replica *replica = &world->replicas[who];
        replica->now = (struct instant){START_NS, START_NS};
        for (int at = 0; at < scope.store->links; at++) {
            replica->route[at] = scope.store == &redlock_model ? at : 0;
        }
        replica_start(world, who);
    }
}

void world_copy(struct world *to, const struct world *from) {
    memcpy(to, from, offsetof(struct world, replicas));
    for (int who = 0; who < scope.replicas; who++) {
        memcpy(&to->replicas[who], &from->replicas[who],
               offsetof(struct replica, client) + scope.store->client_size);
    }
}

void world_pay(struct world *world, enum fault fault) {
    assert(world_can_pay(world, fault));
    if (fault != FREE && scope.budget[fault] != UNLIMITED) {
        world->spent += UINT64_C(1) << scope.shift[fault];
    }
}

uint64_t world_token_floor(struct world *world) {
    if (scope.counters) {
        return 0;
    }
    world->last_token += TOKEN_STEP;
    return world->last_token;
}

void offer(struct moves *moves, enum fault fault, move_function *play, int who, int at) {
    if (world_can_pay(moves->world, fault)) {
        assert(moves->count < MOVES_MAX);
        moves->list[moves->count++] = (struct move){play, fault, who, at};
    }
}

/* `at` is the fault of that replica's clocks, or FREE. */
static void tick(struct world *world, int who, int at) {
    world->now_ns += tick_ns();
    TELL("time passes, until %.1f s", (double)(world->now_ns - START_NS) / 1e9);
    for (int i = 0; i < scope.replicas; i++) {
        world->replicas[i].now.boot_ns += tick_ns();
        world->replicas[i].now.real_ns += tick_ns();
    }
    struct instant *now = &world->replicas[who].now;
    if (at == FAULT_VM) {
        TELL("%c's machine was paused, and only its wall clock shows that", replica_name(who));
        now->boot_ns -= tick_ns() - AWAKE_NS;
    } else if (at == FAULT_FREEZE) {
        TELL("%c's machine was paused, and neither of its clocks shows that", replica_name(who));
        *now = (struct instant){now->boot_ns - tick_ns(), now->real_ns - tick_ns()};
    } else if (at == FAULT_DRIFT) {
        TELL("%c's clocks have lost 0.9 s", replica_name(who));
        *now = (struct instant){now->boot_ns - DRIFT_NS, now->real_ns - DRIFT_NS};
    }
}

void world_moves(const struct world *world, struct moves *moves) {
    moves->world = world;
    moves->count = 0;
    if (scope.only_overlaps && !overlap_is_possible(world)) {
        return;
    }
    offer(moves, FAULT_TICK, tick, 0, FREE);
    for (int who = 0; who < scope.replicas; who++) {
        replica_offer_moves(moves, who);
        app_offer_moves(moves, who);
        links_offer_moves(moves, who);
        offer(moves, FAULT_VM, tick, who, FAULT_VM);
        offer(moves, FAULT_FREEZE, tick, who, FAULT_FREEZE);
        offer(moves, FAULT_DRIFT, tick, who, FAULT_DRIFT);
    }
    scope.store->offer_moves(moves);
}

void world_play(struct world *world, const struct move *move) {
    world_pay(world, move->fault);
    move->play(world, move->who, move->at);
    links_settle(world);
    for (int node = 0; node < scope.store->nodes; node++) {
        model_store_expire(&world->nodes[node], world->now_ns);
    }
    check_promises(world);
}
