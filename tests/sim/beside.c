#include "beside.h"

#include <stdio.h>

constexpr int ELECTIONS = 3;

static struct world worlds[ELECTIONS];
static struct world lone;

/* The world with the earliest message. NULL: all are finished. */
static struct world *next(const bool *over) {
    struct world *first = nullptr;
    for (int i = 0; i < ELECTIONS; i++) {
        if (!over[i] &&
            (!first || queue_next_ns(&worlds[i].queue) < queue_next_ns(&first->queue))) {
            first = &worlds[i];
        }
    }
    return first;
}

bool beside_run(const struct schedule *schedule, struct stats *stats) {
    static struct schedule schedules[ELECTIONS];
    static struct stats unused;
    bool over[ELECTIONS] = {false};
    for (int i = 0; i < ELECTIONS; i++) {
        schedules[i] = *schedule;
        schedules[i].seed += (uint64_t)i;
        world_begin(&worlds[i], &schedules[i], stats);
    }
    for (struct world *world = next(over); world; world = next(over)) {
        over[world - worlds] = !world_step(world);
    }
    for (int i = 0; i < ELECTIONS; i++) {
        world_end(&worlds[i]);
        world_run(&lone, &schedules[i], &unused);
        if (worlds[i].violation[0] != '\0' || worlds[i].digest != lone.digest) {
            printf("VIOLATION in seed %llu, %d elections from seed %llu on: %s\n",
                   (unsigned long long)schedules[i].seed, ELECTIONS,
                   (unsigned long long)schedule->seed,
                   worlds[i].violation[0] != '\0' ? worlds[i].violation
                                                  : "it behaves differently alone");
            return false;
        }
    }
    return true;
}
