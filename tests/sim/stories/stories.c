/*
 * stories FILE [TITLE [SEED]]
 *
 * Plays the stories whose titles contain TITLE, and prints a line for each seed, loop and period.
 * With a SEED, it plays only that one, and prints what happens. stories.txt explains the language.
 */
#include "stories.h"

#include "base/parse.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int SEEDS = 8;
constexpr int LINE_SIZE = 160;
constexpr int LINES_MAX = 24;
constexpr int64_t START_NS = 1000 * NS_PER_S;

struct story {
    char title[LINE_SIZE];
    char lines[LINES_MAX][LINE_SIZE];
    size_t count;
};

/* What a user has noticed in one period of a story. */
struct tally {
    char period[LINE_SIZE];
    int64_t watched_ns, idle_ns, overlap_ns;
    int moves;
    bool fired[ALERT_COUNT];
};

struct play {
    const struct story *story;
    uint64_t seed;
    struct stage stage;
    struct tally tally;
};

[[noreturn]] static void refuse(const char *title, const char *problem, const char *text) {
    fprintf(stderr, "%s: %s: %s\n", title, problem, text);
    exit(64);
}

void pod_trace(const struct pod *pod, const char *what, const char *detail) {
    if (pod->stage->world.trace) {
        printf("%9.1f s  %c: %s%s%s\n", (double)(pod_now_ns(pod) - START_NS) / 1e9,
               (char)('A' + (pod - pod->stage->pods)), what, detail[0] != '\0' ? ", " : "", detail);
    }
}

/* --- Counting --------------------------------------------------------------------------------- */

static void tick(struct stage *stage, struct tally *tally) {
    int working = 0;
    int busy = 0;
    for (int i = 0; i < stage->world.replica_count; i++) {
        struct pod *pod = &stage->pods[i];
        application_tick(pod);
        working += application_works(pod);
        busy += application_is_busy(pod);
        if (sidecar_leads(pod) && pod != stage->leader) {
            tally->moves += stage->leader != nullptr;
            stage->leader = pod;
        }
    }
    alerts_tick(stage);
    for (int i = 0; i < ALERT_COUNT; i++) {
        tally->fired[i] |= stage->prometheus.fires[i];
    }
    tally->watched_ns += TICK_NS;
    tally->idle_ns += working == 0 ? TICK_NS : 0;
    tally->overlap_ns += busy > 1 ? TICK_NS : 0;
    sidecars_run(stage, TICK_NS);
}

static void pass(struct stage *stage, int64_t least_ns, int64_t most_ns, struct tally *tally) {
    for (int64_t n = rng_between(&stage->world.rng, least_ns, most_ns) / TICK_NS; n > 0; n--) {
        tick(stage, tally);
    }
}

static void end_period(struct play *play) {
    const struct tally *tally = &play->tally;
    if (tally->watched_ns > 0) {
        printf("%s\t%s\t%s\t%d\t%.1f\t%d\t%.1f\t", play->story->title, tally->period,
               play->stage.sends_failing ? "failing" : "plain", (int)play->seed,
               (double)tally->idle_ns / 1e9, tally->moves, (double)tally->overlap_ns / 1e9);
        for (int i = 0; i < ALERT_COUNT; i++) {
            if (tally->fired[i]) {
                printf("%s ", alert_name((enum alert)i));
            }
        }
        putchar('\n');
    }
    play->tally = (struct tally){.moves = 0};
}

/* --- The lines of a story --------------------------------------------------------------------- */

/* A starts first, so that it leads. */
static struct pod *pod_named(struct stage *stage, char name) {
    int index = name - 'A';
    if (index < 0 || index >= MAP_REPLICAS_MAX || index > stage->world.replica_count) {
        return nullptr;
    }
    struct pod *pod = &stage->pods[index];
    if (index == stage->world.replica_count) {
        struct rng *rng = &stage->world.rng;
        *pod = (struct pod){.stage = stage,
                            .replica = &stage->world.replicas[stage->world.replica_count++],
                            .rng.state = rng_next(rng),
                            .app_at_ns = NEVER_NS};
        pod->generation = rng_index(rng, 1000); /* ties between members depend on their names */
        pod->sidecar_at_ns = stage->world.now.boot_ns;
        pod->sidecar_at_ns += index == 0 ? 0 : rng_between(rng, 12 * NS_PER_S, 22 * NS_PER_S);
    }
    return pod;
}

static void tell(struct play *play, struct pod *pod, const char *phrases) {
    if (pod == nullptr) {
        refuse(play->story->title, "there is no such replica", phrases);
    }
    for (struct span rest = span_of(phrases); rest.length > 0;) {
        struct span span = span_cut(&rest, ';');
        char phrase[LINE_SIZE];
        snprintf(phrase, sizeof phrase, "%.*s", (int)span.length, span.text);
        const char *text = phrase + strspn(phrase, " ");
        pod_trace(pod, text, "");
        if (strcmp(text, "no options") != 0 && !phrase_apply(pod, text)) {
            refuse(play->story->title, "phrases.c has no such phrase", text);
        }
    }
}

static void play_line(struct play *play, const char *line) {
    struct stage *stage = &play->stage;
    struct tally unseen = {.moves = 0};
    const char *colon = strchr(line, ':');
    int64_t ns[2] = {0, 0};
    if (strcmp(line, "settle") == 0) {
        pass(stage, 180 * NS_PER_S, 200 * NS_PER_S, &unseen);
    } else if (phrase_match("wait %", line, ns)) {
        pass(stage, ns[0], ns[0], &unseen);
    } else if (phrase_match("watch %", line, ns) || phrase_match("watch % to %", line, ns)) {
        pass(stage, ns[0], ns[1], &play->tally);
    } else if (colon == nullptr) {
        refuse(play->story->title, "this line has no colon", line);
    } else if (colon[1] == '\0') {
        end_period(play);
        snprintf(play->tally.period, LINE_SIZE, "%.*s", (int)(colon - line), line);
    } else if (strncmp(line, "the leader:", strlen("the leader:")) == 0) {
        tell(play, stage->leader, colon + 1);
    } else {
        for (const char *name = line; name < colon; name += 2) {
            tell(play, pod_named(stage, *name), colon + 1);
        }
    }
}

/* Returns whether any work has failed. */
static bool play_story(const struct story *story, uint64_t seed, bool sends_failing, bool trace) {
    static struct play play;
    play = (struct play){.story = story, .seed = seed, .stage.sends_failing = sends_failing};
    struct stage *stage = &play.stage;
    struct map_world *world = &stage->world;
    stage->cell.situation = &stage->situation;
    stage->cell.fault = &stage->fault;
    world->cell = &stage->cell;
    world->trace = trace;
    world->rng.state = rng_mix(seed);
    world->now = (struct instant){START_NS, INT64_C(1796157414) * NS_PER_S};
    world->store.server = (struct server_id){1, 1};
    sim_clock_set(&world->store.clock, world->now.boot_ns, world->now.real_ns);
    for (size_t i = 0; i < story->count; i++) {
        play_line(&play, story->lines[i]);
    }
    end_period(&play);
    world->trace = false;
    for (int i = 0; i < world->replica_count; i++) {
        sidecar_kill(&stage->pods[i]);
    }
    kept_free(&world->kept);
    return stage->work_has_failed;
}

static void play_with_each_loop(const struct story *story, uint64_t seed, bool trace) {
    if (play_story(story, seed, false, trace)) {
        play_story(story, seed, true, trace);
    }
}

/* A story ends at an empty line. Returns false if the file has no further one. */
static bool read_story(FILE *file, struct story *story) {
    char line[LINE_SIZE];
    *story = (struct story){.count = 0};
    while (fgets(line, sizeof line, file) != nullptr && (line[0] != '\n' || story->count == 0)) {
        line[strcspn(line, "\n")] = '\0';
        const char *text = line + strspn(line, " ");
        if (text[0] == '\0' || text[0] == '#') {
            continue;
        }
        if ((text == line) != (story->title[0] == '\0') || story->count == LINES_MAX) {
            refuse(story->title, "a story is one title and a few indented lines", text);
        }
        snprintf(text == line ? story->title : story->lines[story->count++], LINE_SIZE, "%s", text);
    }
    return story->count > 0;
}

int main(int argc, char **argv) {
    static struct story story;
    uint64_t seed = 0;
    if (argc < 2 || argc > 4 ||
        (argc == 4 && !parse_whole(argv[3], strlen(argv[3]), INT32_MAX, &seed))) {
        refuse(argv[0], "usage", "stories FILE [TITLE [SEED]]");
    }
    FILE *file = fopen(argv[1], "r");
    if (file == nullptr) {
        refuse(argv[0], "can't read", argv[1]);
    }
    while (read_story(file, &story)) {
        if (argc > 2 && strstr(story.title, argv[2]) == nullptr) {
            continue;
        }
        for (uint64_t i = 1; i <= (argc == 4 ? 1 : SEEDS); i++) {
            play_with_each_loop(&story, argc == 4 ? seed : i, argc == 4);
        }
    }
    return fclose(file) == 0 ? 0 : 1;
}
