/*
 * Simulates candidates on several servers that vote, with the unmodified core and rounds, model
 * stores as nodes, seeded faults and virtual time.
 *
 *   votes --seeds FROM COUNT [--trace] [--whole] [--off PARTS] [--without LIST]
 *   votes --seconds S | --hours H [--least N]
 *
 * --strained: play only the seeds with a lasting fault, such as a slow or full node.
 * --least: play at least N schedules, even if that takes longer.
 *
 * Checks that a majority of nodes confirmed and keeps a leader's lease (P1), that tokens grow with
 * each grant (P2), that nobody leads while a validity of another grant runs (P3), that no lock is
 * released while its own validity runs (P4), and that somebody leads long after the last fault, and
 * all the time during a lasting fault. A failing schedule is shrunk. Exit status: 0
 * success, 1 violation, 64 usage.
 */
#include "votes.h"

#include "shrink.h"
#include "trap.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

struct options {
    struct schedule schedule;
    uint64_t seeds;
    double seconds; /* 0: play `seeds` schedules */
    uint64_t least; /* minimum number of schedules */
    bool whole;
    bool strained;
};

static struct votes_world world;

static int usage(void) {
    fputs("usage: votes (--seeds FROM COUNT | --seconds S | --hours H) [--least N]\n"
          "             [--strained] [--trace] [--whole] [--off PARTS] [--without LIST]\n",
          stderr);
    return 64;
}

static bool read_pair(struct options *options, const char *name, const char *word) {
    bool hours = strcmp(name, "--hours") == 0;
    if (hours || strcmp(name, "--seconds") == 0) {
        options->seconds = strtod(word, nullptr) * (hours ? 3600 : 1);
        options->schedule.seed = (uint64_t)time(nullptr) * 1000000;
        options->seeds = UINT64_MAX;
        return options->seconds > 0;
    }
    if (strcmp(name, "--least") == 0) {
        options->least = strtoull(word, nullptr, 10);
        return true;
    }
    if (strcmp(name, "--seed") == 0) { /* printed for a shrunk schedule */
        options->schedule.seed = strtoull(word, nullptr, 10);
        options->seeds = 1;
        return true;
    }
    if (strcmp(name, "--off") == 0) {
        return schedule_read_off(&options->schedule, word);
    }
    return strcmp(name, "--without") == 0 && schedule_read_without(&options->schedule, word);
}

static bool read_options(int count, char **words, struct options *options) {
    for (int i = 1; i < count; i++) {
        if (strcmp(words[i], "--seeds") == 0 && i + 2 < count) {
            options->schedule.seed = strtoull(words[i + 1], nullptr, 10);
            options->seeds = strtoull(words[i + 2], nullptr, 10);
            i += 2;
        } else if (strcmp(words[i], "--trace") == 0) {
            options->schedule.trace = true;
        } else if (strcmp(words[i], "--whole") == 0) {
            options->whole = true;
        } else if (strcmp(words[i], "--strained") == 0) {
            options->strained = true;
        } else if (i + 1 < count && read_pair(options, words[i], words[i + 1])) {
            i++;
        } else {
            return false;
        }
    }
    return options->seeds > 0;
}

static bool fails(void *context, const struct schedule *schedule) {
    votes_run(&world, schedule);
    return world.violation[0] != '\0' && shrink_same_kind(world.violation, context);
}

static void show_shrunk(struct options *options) {
    char found[sizeof world.violation];
    memcpy(found, world.violation, sizeof found);
    unsigned played = shrink(&options->schedule, fails, found);
    printf("shrunk in %u schedules to:\n", played);
    options->schedule.trace = true;
    votes_run(&world, &options->schedule);
    votes_trace(&world, "VIOLATION %s", world.violation);
    printf("%d hosts, %d faults left of %u; replay: votes ", world.host_count,
           schedule_faults_left(&options->schedule, world.faults, 0), world.faults);
    schedule_print(&options->schedule);
    printf(" --trace\n");
}

int main(int count, char **words) {
    static struct options options;
    if (!read_options(count, words, &options)) {
        return usage();
    }
    setvbuf(stdout, nullptr, _IOLBF, 0);
    trap_watch(&options.schedule.seed);
    uint64_t first = options.schedule.seed;
    uint64_t next = first;
    uint64_t grants = 0;
    uint64_t failovers = 0;
    uint64_t played = 0;
    time_t start_time = time(nullptr);
    if (options.seconds > 0) { /* print it first, in case the process is killed */
        printf("from seed %llu; replay: votes --seeds %llu COUNT\n", (unsigned long long)first,
               (unsigned long long)first);
    }
    while (played < options.seeds && (options.seconds <= 0 || played < options.least ||
                                      difftime(time(nullptr), start_time) < options.seconds)) {
        options.schedule.seed = options.strained ? votes_strain_seed(next) : next;
        next = options.schedule.seed + 1;
        played++;
        votes_run(&world, &options.schedule);
        grants += world.grants;
        failovers += world.failovers;
        if (world.violation[0] != '\0') {
            printf("VIOLATION in seed %llu: %s\n", (unsigned long long)options.schedule.seed,
                   world.violation);
            if (!options.whole) {
                show_shrunk(&options);
            }
            return 1;
        }
    }
    printf("%llu schedules from seed %llu, %llu grants led, %llu failovers, no violation\n",
           (unsigned long long)played, (unsigned long long)first, (unsigned long long)grants,
           (unsigned long long)failovers);
    /* Without leaders, the simulation would not test anything. */
    return grants < played ? 1 : 0;
}
