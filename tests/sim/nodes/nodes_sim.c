/*
 * Simulates named locks and jobs on three to five nodes of Redlock. It runs the unmodified
 * sidecar/locks, sidecar/jobs and the rules in store/redlock, and the nodes run the real Lua
 * scripts.
 *
 *   nodes --seeds FROM COUNT [--locks | --races | --records | --jobs] [--lasting] [--trace]
 *         [--scripts FOLDER]
 *   nodes --stories FILE [--trace] [--scripts FOLDER]
 *
 * Without a choice, the seed selects the workload. nodes_locks.c, nodes_records.c and nodes_jobs.c
 * say what they check, and `enum weather` what fails. It assumes that clock rates are within 10 %,
 * and that no node goes back without a restart. Exit status: 0 success, 1 violation, 64 usage.
 */
#include "nodes_world.h"
#include "trap.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static uint64_t seed;
static bool only_races, only_lasting;

static int play_stories(const char *path, bool trace) {
    int status = 0;
    const char *title;
    for (seed = 1; (title = story_play(path, seed, trace)) != nullptr; seed++) {
        if (world.violation[0] != '\0') {
            printf("VIOLATION in \"%s\": %s\n", title, world.violation);
            status = 1;
        }
    }
    printf("%" PRIu64 " stories\n", seed - 1);
    return status;
}

static int play_seeds(uint64_t count, const struct workload *only, bool trace) {
    static const struct workload *const mix[] = {&locks_workload, &records_workload,
                                                 &locks_workload, &jobs_workload};
    unsigned long scripts = 0;
    unsigned long successes = 0;
    for (uint64_t end = seed + count; seed < end; seed++) {
        world_reset(only != nullptr ? only : mix[seed % 4], seed, trace);
        faults_plan(only_races, only_lasting || seed / 4 % 5 == 2);
        for (int i = 0; i < world.host_count; i++) {
            host_start(&world.hosts[i]);
        }
        world.workload->plan();
        world_play();
        if (world.violation[0] != '\0') {
            printf("VIOLATION in seed %" PRIu64 ": %s\n", seed, world.violation);
            return 1;
        }
        scripts += world.scripts;
        successes += world.successes;
    }
    printf("%" PRIu64 " schedules, %lu scripts, %lu grants, claims and runs, no violation\n", count,
           scripts, successes);
    return successes < count ? 1 : 0; /* else it would not test anything */
}

int main(int count, char **words) {
    const char *folder = SCRIPTS_FOLDER;
    const char *stories = nullptr;
    const struct workload *only = nullptr;
    uint64_t schedules = 0;
    bool trace = false;
    bool valid = true;
    for (int i = 1; i < count; i++) {
        if (strcmp(words[i], "--seeds") == 0 && i + 2 < count) {
            seed = strtoull(words[++i], nullptr, 10);
            schedules = strtoull(words[++i], nullptr, 10);
        } else if (strcmp(words[i], "--stories") == 0 && i + 1 < count) {
            stories = words[++i];
        } else if (strcmp(words[i], "--scripts") == 0 && i + 1 < count) {
            folder = words[++i];
        } else if (strcmp(words[i], "--locks") == 0) {
            only = &locks_workload;
        } else if (strcmp(words[i], "--races") == 0) {
            only = &locks_workload;
            only_races = true;
        } else if (strcmp(words[i], "--lasting") == 0) {
            only_lasting = true;
        } else if (strcmp(words[i], "--records") == 0) {
            only = &records_workload;
        } else if (strcmp(words[i], "--jobs") == 0) {
            only = &jobs_workload;
        } else {
            trace = true;
            valid &= strcmp(words[i], "--trace") == 0;
        }
    }
    if (!valid || (stories == nullptr) == (schedules == 0)) {
        fputs(
            "usage: nodes (--seeds FROM COUNT [--locks | --races | --records | --jobs] [--lasting] "
            "| --stories FILE) [--trace] [--scripts FOLDER]\n",
            stderr);
        return 64;
    }
    servers_open(folder);
    trap_watch(&seed);
    int status =
        stories != nullptr ? play_stories(stories, trace) : play_seeds(schedules, only, trace);
    servers_close();
    return status;
}
