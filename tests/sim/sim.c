/*
 * The simulator runs seeded schedules of hosts, clocks, processes, a network, a store and readers
 * in virtual time, around the unmodified election core.
 *
 *   sim --seed N [--trace]              one schedule
 *   sim --seeds FROM COUNT              many, until the first violation
 *   sim --seconds S | --hours H         as many as possible in that time; prints the first seed
 *       [--least N]                     ... but at least N
 *   sim --beside FROM COUNT             several elections in one process, which must behave as if
 *                                       each ran alone
 *   sim ... --cas                       on a compare-and-swap record, with store/kv/cas_lease.c
 *   sim ... --sessions                  only on a lock that belongs to a connection
 *   sim ... --lasting                   the only fault is in one host's link, and it lasts
 *   sim ... --members                   hosts also run the members' group, with its own faults
 *   sim ... --spread                    instead, replicas share many elections
 *   sim ... --loops                     instead, applications crash in loops or warm up
 *   sim ... --asking                    instead, applications that only poll start, stall and die
 *   sim ... --work                      instead, such applications work for a while on each yes
 *   sim ... --sleep                     instead, they sleep in the sidecar, behind a bad proxy
 *   sim ... --give-back                 most readers are a loop that gives its yeses back
 *   sim ... --strained                  skip all seeds but those with a slow or throttled store
 *   sim ... --off PARTS --without LIST  leave out parts and faults, to replay a shrunk schedule
 *   sim ... --whole                     do not shrink a failing schedule
 *   sim --map [--cells PREFIX]          the time without work after each fault, see map.h; also
 *                                       takes --seed, --seeds and --trace
 *
 * A failing schedule is shrunk and printed as a trace.
 * Exit status: 0 success, 1 violation (printed with its seed), 64 usage.
 */
#include "beside.h"
#include "map.h"
#include "members_asking.h"
#include "members_loops.h"
#include "members_sleep.h"
#include "members_work.h"
#include "shares.h"
#include "shrink.h"
#include "trap.h"
#include "world.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

constexpr int EXIT_USAGE = 64;

struct options {
    struct schedule schedule; /* of the first seed */
    uint64_t count;
    double seconds; /* 0: play `count` schedules */
    uint64_t least; /* minimum number of schedules */
    bool whole;
    bool beside;
    bool (*run_cluster)(const struct schedule *schedule, struct stats *stats); /* NULL: the world */
    bool strained;
    bool map;
    const char *cells; /* the prefix of their names; NULL: all */
};

static struct world world;
static struct options options;

static bool read_number(const char *text, uint64_t *number) {
    char *end = nullptr;
    errno = 0;
    *number = strtoull(text, &end, 10);
    return errno == 0 && end != text && *end == '\0';
}

static bool read_time(const char *text, double unit_s) {
    char *end = nullptr;
    options.seconds = strtod(text, &end) * unit_s;
    options.schedule.seed = (uint64_t)time(nullptr) * 1000000;
    options.count = UINT64_MAX;
    return end != text && *end == '\0' && options.seconds > 0;
}

static bool read_seeds(char **words) {
    return read_number(words[0], &options.schedule.seed) && read_number(words[1], &options.count);
}

static bool read_seed(char **words) {
    options.count = 1;
    return read_number(words[0], &options.schedule.seed);
}

static bool read_beside(char **words) {
    options.beside = true;
    return read_seeds(words);
}

static bool read_seconds(char **words) {
    return read_time(words[0], 1);
}

static bool read_hours(char **words) {
    return read_time(words[0], 3600);
}

static bool read_least(char **words) {
    return read_number(words[0], &options.least);
}

static bool read_off(char **words) {
    return schedule_read_off(&options.schedule, words[0]);
}

static bool read_without(char **words) {
    return schedule_read_without(&options.schedule, words[0]);
}

static bool read_trace(char **) {
    options.schedule.trace = true;
    return true;
}

static bool read_cas(char **) {
    options.schedule.cas = true;
    return true;
}

static bool read_sessions(char **) {
    options.schedule.sessions = true;
    return true;
}

static bool read_lasting(char **) {
    options.schedule.lasting = true;
    return true;
}

static bool read_members(char **) {
    options.schedule.members = true;
    return true;
}

static bool read_spread(char **) {
    options.run_cluster = shares_run;
    return true;
}

static bool read_work(char **) {
    options.run_cluster = work_run;
    return true;
}

static bool read_sleep(char **) {
    options.run_cluster = sleep_run;
    return true;
}

static bool read_give_back(char **) {
    options.schedule.gives_back = true;
    return true;
}

static bool read_asking(char **) {
    options.run_cluster = asking_run;
    return true;
}

static bool read_loops(char **) {
    options.run_cluster = loops_run;
    return true;
}

static bool read_strained(char **) {
    options.strained = true;
    return true;
}

static bool read_whole(char **) {
    options.whole = true;
    return true;
}

static bool read_map(char **) {
    options.map = true;
    return true;
}

static bool read_cells(char **words) {
    options.cells = words[0];
    return true;
}

static const struct {
    const char *name;
    int words;
    bool (*read)(char **words);
} flags[] = {
    {"--seed", 1, read_seed},
    {"--seeds", 2, read_seeds},
    {"--seconds", 1, read_seconds},
    {"--hours", 1, read_hours},
    {"--least", 1, read_least},
    {"--beside", 2, read_beside},
    {"--off", 1, read_off},
    {"--without", 1, read_without},
    {"--trace", 0, read_trace},
    {"--whole", 0, read_whole},
    {"--cas", 0, read_cas},
    {"--strained", 0, read_strained},
    {"--members", 0, read_members},
    {"--spread", 0, read_spread},
    {"--loops", 0, read_loops},
    {"--sessions", 0, read_sessions},
    {"--asking", 0, read_asking},
    {"--lasting", 0, read_lasting},
    {"--work", 0, read_work},
    {"--map", 0, read_map},
    {"--cells", 1, read_cells},
    {"--sleep", 0, read_sleep},
    {"--give-back", 0, read_give_back},
};

/* False: invalid. */
static bool read_options(int count, char **words) {
    for (int i = 1; i < count; i++) {
        size_t flag = 0;
        size_t known = sizeof flags / sizeof flags[0];
        while (flag < known && strcmp(words[i], flags[flag].name) != 0) {
            flag++;
        }
        if (flag == known || i + flags[flag].words >= count || !flags[flag].read(words + i + 1)) {
            return false;
        }
        i += flags[flag].words;
    }
    if (!options.map) {
        return options.count > 0 && options.cells == nullptr;
    }
    if (options.count == 0) {
        options.schedule.seed = 1;
        options.count = MAP_SEEDS;
    }
    return options.seconds == 0;
}

static int usage(void) {
    fputs("usage: sim (--seed N | --seeds FROM COUNT | --seconds S | --hours H | "
          "--beside FROM COUNT)\n           [--cas] [--members] [--spread] [--loops] [--asking]"
          " [--work] [--sleep]\n           [--give-back] [--strained] [--sessions] [--lasting]"
          "\n           [--least N] [--trace] [--whole] [--off PARTS] [--without LIST]\n"
          "       sim --map [--cells PREFIX] [--seed N | --seeds FROM COUNT] [--trace]\n",
          stderr);
    return EXIT_USAGE;
}

static double now_s(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

struct found {
    struct stats stats; /* not used */
    char violation[sizeof world.violation];
};

static bool fails(void *context, const struct schedule *schedule) {
    struct found *found = context;
    world_run(&world, schedule, &found->stats);
    return world.violation[0] != '\0' && shrink_same_kind(world.violation, found->violation);
}

/* Shrinks the schedule and prints its trace. */
static void show_shrunk(void) {
    static struct found found;
    memcpy(found.violation, world.violation, sizeof found.violation);
    unsigned played = shrink(&options.schedule, fails, &found);
    printf("shrunk in %u schedules to:\n", played);
    options.schedule.trace = true;
    world_run(&world, &options.schedule, &found.stats);
    printf("%d hosts, %d faults left of %u; replay: sim ", world.plan.hosts,
           schedule_faults_left(&options.schedule, world.faults, world.app_faults),
           world.faults + world.app_faults);
    schedule_print(&options.schedule);
    printf(" --trace\n");
}

static bool is_strained(const struct schedule *schedule) {
    static struct stats unused;
    world_begin(&world, schedule, &unused);
    world_end(&world);
    return world.plan.strain != STRAIN_NONE;
}

static bool play(struct stats *stats) {
    double start_s = now_s();
    uint64_t first = options.schedule.seed;
    bool violated = false;
    if (options.seconds > 0) { /* print it first, in case the process is killed */
        printf("from seed %llu; replay: sim %s%s%s%s--seeds %llu COUNT\n",
               (unsigned long long)first, options.schedule.lasting ? "--lasting " : "",
               options.schedule.sessions ? "--sessions " : "", options.schedule.cas ? "--cas " : "",
               options.schedule.members ? "--members " : "", (unsigned long long)first);
    }
    for (uint64_t i = 0; i < options.count && !violated; i++) {
        options.schedule.seed = first + i;
        if (options.beside) {
            violated = !beside_run(&options.schedule, stats);
        } else if (options.run_cluster != nullptr) {
            violated = !options.run_cluster(&options.schedule, stats);
        } else if (!options.strained || is_strained(&options.schedule)) {
            world_run(&world, &options.schedule, stats);
            violated = world.violation[0] != '\0';
        }
        if (options.seconds > 0 && i + 1 >= options.least && now_s() - start_s >= options.seconds) {
            break;
        }
    }
    stats_print(stats, now_s() - start_s);
    if (options.seconds > 0) {
        printf("seeds %llu to %llu, %llu failovers\n", (unsigned long long)first,
               (unsigned long long)options.schedule.seed,
               (unsigned long long)stats->counts[STAT_TAKEOVERS]);
    }
    return violated;
}

static int draw_map(void) {
    if (map_draw(&options.schedule, options.count, options.cells != nullptr ? options.cells : "")) {
        return 0;
    }
    fputs("no cell has such a name; an example is \"redis link-held dead late 5.0\"\n", stderr);
    return EXIT_USAGE;
}

int main(int count, char **words) {
    if (!read_options(count, words)) {
        return usage();
    }
    setvbuf(stdout, nullptr, _IOLBF, 0);
    trap_watch(&options.schedule.seed);
    if (options.map) {
        return draw_map();
    }
    struct stats stats = {.counts = {}};
    bool violated = play(&stats);
    if (violated && !options.beside && options.run_cluster == nullptr) {
        printf("VIOLATION in seed %llu: %s\n", (unsigned long long)options.schedule.seed,
               world.violation);
        if (!options.whole) {
            show_shrunk();
        }
    }
    return violated ? 1 : 0;
}
