#ifndef GAVEL_SIM_PLACEMENTS_H
#define GAVEL_SIM_PLACEMENTS_H

/*
 * Tries every placement of a few faults in a simulator's world. See README.md.
 *
 * The world plays the same story each time, and calls placements_offer() for each fault that could
 * happen at each moment. The offers are numbered, so a schedule is the list of those that are
 * taken. Every schedule is played from the start, so no state has to be copied.
 */
struct searched_world {
    const char *const *features; /* the words that vary the story, up to NULL */
    /* Returns the violation, or "" if there is none. It must be deterministic. */
    const char *(*play)(bool tracing);
};

/* Whether this fault happens now. `fault` must be a literal. */
bool placements_offer(const char *fault);
/* How many faults have happened in this schedule. */
int placements_taken(void);
/* Whether the command line names this feature. */
bool placements_has(const char *feature);

/* Whether the command line is one for placements_main(). */
bool placements_are_wanted(int count, char **words);
/* Returns the exit status: 0 success, 1 violation, 64 usage. */
int placements_main(const struct searched_world *searched, int count, char **words);

#endif
