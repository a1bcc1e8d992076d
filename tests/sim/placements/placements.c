#include "placements/placements.h"

#include <assert.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

constexpr int FAULTS_MAX = 3;

static struct {
    const struct searched_world *world;
    char **features; /* up to NULL */
    bool tracing;
    bool lists_all; /* it goes on after a violation */
    unsigned long schedules, violations;
} search;

static struct {
    long chosen[FAULTS_MAX]; /* the offers to take, in rising order; the first offer is 1 */
    int count;
    long offers; /* so far */
    int taken;
    char title[300]; /* the start of a report */
} schedule;

bool placements_offer(const char *fault) {
    schedule.offers++;
    if (schedule.taken == schedule.count || schedule.chosen[schedule.taken] != schedule.offers) {
        return false;
    }
    size_t length = strlen(schedule.title);
    snprintf(schedule.title + length, sizeof schedule.title - length, " %ld (%s)", schedule.offers,
             fault);
    schedule.taken++;
    if (search.tracing) {
        printf("FAULT: %s\n", fault);
    }
    return true;
}

int placements_taken(void) {
    return schedule.taken;
}

static bool contains(const char *const *words, const char *word) {
    while (*words != nullptr && strcmp(*words, word) != 0) {
        words++;
    }
    return *words != nullptr;
}

bool placements_has(const char *feature) {
    assert(contains(search.world->features, feature));
    return contains((const char *const *)search.features, feature);
}

static void on_abort(int) {
    static const char reason[] = ": an assertion has failed\n";
    (void)!write(STDOUT_FILENO, schedule.title, strlen(schedule.title));
    (void)!write(STDOUT_FILENO, reason, sizeof reason - 1);
    _exit(1);
}

/* Takes the first `count` of the chosen offers. Returns false after a violation. */
static bool play(int count) {
    schedule.count = count;
    schedule.offers = schedule.taken = 0;
    snprintf(schedule.title, sizeof schedule.title, "VIOLATION in schedule%s",
             count == 0 ? " 0" : "");
    const char *violation = search.world->play(search.tracing);
    search.schedules++;
    if (violation[0] == '\0' && schedule.taken < count) {
        violation = "the story ends before its last fault";
    }
    if (violation[0] != '\0') {
        printf("%s: %s\n", schedule.title, violation);
        search.violations++;
    }
    return violation[0] == '\0';
}

/* Plays the schedule of `count` faults, and all that add later faults to it. */
static void explore(int count, int budget) {
    if (!play(count) || count == budget) {
        return;
    }
    long first = count > 0 ? schedule.chosen[count - 1] + 1 : 1;
    long last = schedule.offers;
    for (long offer = first; offer <= last && (search.violations == 0 || search.lists_all);
         offer++) {
        schedule.chosen[count] = offer;
        explore(count + 1, budget);
    }
}

/* Reads up to FAULTS_MAX numbers with commas between them. Returns how many, or -1. */
static int parse_numbers(char *text, long numbers[FAULTS_MAX]) {
    for (int i = 0; i < FAULTS_MAX && *text >= '0' && *text <= '9'; i++) {
        numbers[i] = strtol(text, &text, 10);
        if (*text != ',') {
            return *text == '\0' ? i + 1 : -1;
        }
        text++;
    }
    return -1;
}

static int usage(const char *program) {
    fprintf(stderr,
            "usage: %s --search FAULTS | --search-all FAULTS | --replay N,N [FEATURE...]\n"
            "FAULTS is at most %d. The features are:",
            program, FAULTS_MAX);
    for (const char *const *feature = search.world->features; *feature != nullptr; feature++) {
        fprintf(stderr, " %s", *feature);
    }
    fputs("\n", stderr);
    return 64;
}

bool placements_are_wanted(int count, char **words) {
    static const char *const modes[] = {"--search", "--search-all", "--replay", nullptr};
    return count > 1 && contains(modes, words[1]);
}

int placements_main(const struct searched_world *searched, int count, char **words) {
    search.world = searched;
    search.tracing = strcmp(words[1], "--replay") == 0;
    search.lists_all = strcmp(words[1], "--search-all") == 0;
    int numbers = count > 2 ? parse_numbers(words[2], schedule.chosen) : -1;
    long first = schedule.chosen[0];
    bool valid = search.tracing ? numbers > 0 : numbers == 1 && first <= FAULTS_MAX;
    for (int i = 3; i < count; i++) {
        valid = valid && contains(searched->features, words[i]);
    }
    if (!valid) {
        return usage(words[0]);
    }
    search.features = words + 3;
    setvbuf(stdout, nullptr, _IOLBF, 0);
    signal(SIGABRT, on_abort);
    if (search.tracing) {
        play(first > 0 ? numbers : 0);
    } else {
        explore(0, (int)first);
        assert(first == 0 || search.schedules > 1 || search.violations > 0);
    }
    printf("%lu schedules, %lu violations\n", search.schedules, search.violations);
    return search.violations > 0 ? 1 : 0;
}
