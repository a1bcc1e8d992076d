/*
 * Tries every schedule within a budget of faults, breadth first, so the first violation has the
 * fewest moves. README.md explains what that shows, and what it doesn't.
 */
#include "choices.h"
#include "fold.h"
#include "replay.h"
#include "seen.h"

#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

constexpr int DEPTH_MAX = 400;
constexpr int STATES_MAX = 150000000;
constexpr int USAGE = 64;

/* States are not stored, only the way to each. */
struct state {
    uint32_t parent;
    int move;
    uint64_t choices;
};

static struct state *states;
static uint32_t state_count, capacity;

/* The move in progress. */
static uint32_t current;
static int depth;
static struct turn turn;

static void add_state(void) {
    if (state_count == capacity) {
        capacity = capacity == 0 ? 1 << 16 : 2 * capacity;
        struct state *more = realloc(states, (size_t)capacity * sizeof *states);
        if (more == nullptr) {
            puts("cut short: out of memory");
            exit(STATUS_CUT_SHORT);
        }
        states = more;
    }
    states[state_count++] = (struct state){current, turn.move, turn.choices};
}

/* Plays the way to a state again. Neighbours in the queue share most of it. */
static const struct world *world_of(uint32_t id, int moves_made) {
    static struct world way[DEPTH_MAX];
    static uint32_t ids[DEPTH_MAX];
    if (state_count == 0) {
        world_start(&way[0]);
        seen_add(world_fold(&way[0]).hash, 0);
    } else if (moves_made > 0 && ids[moves_made] != id) {
        struct world *world = &way[moves_made];
        struct moves moves;
        world_copy(world, world_of(states[id].parent, moves_made - 1));
        world_moves(world, &moves);
        choices_follow(states[id].choices);
        world_play(world, &moves.list[states[id].move]);
        world_fold(world);
        ids[moves_made] = id;
    }
    return &way[moves_made];
}

/* Tries all moves from the current state. Returns false at a violation. */
static bool expand(void) {
    static struct world next;
    const struct world *world = world_of(current, depth);
    struct moves moves;
    world_moves(world, &moves);
    for (turn.move = 0; turn.move < moves.count; turn.move++) {
        turn.choices = 0;
        do {
            world_copy(&next, world);
            choices_follow(turn.choices);
            world_play(&next, &moves.list[turn.move]);
            if (next.violation != nullptr) {
                return false;
            }
            if (seen_add(world_fold(&next).hash, next.spent)) {
                add_state();
            }
        } while (choices_next(&turn.choices));
    }
    return true;
}

static double cpu_seconds(void) {
    return (double)clock() / CLOCKS_PER_SEC;
}

static bool is_out_of_means(void) {
    return state_count > STATES_MAX || depth + 1 >= DEPTH_MAX ||
           (current % 1024 == 0 && cpu_seconds() >= scope.seconds);
}

static enum status explore(void) {
    world_of(0, 0);
    add_state();
    uint32_t level_end = 1;
    for (current = 0; current < state_count; current++) {
        if (current == level_end) {
            depth++;
            level_end = state_count;
        }
        if (is_out_of_means()) {
            return STATUS_CUT_SHORT;
        }
        if (!expand()) {
            return STATUS_VIOLATION;
        }
    }
    return STATUS_SAFE;
}

/* --- A core that ends its process ------------------------------------------------------------- */

static sigjmp_buf after_trap;

static void leave_search(int) {
    siglongjmp(after_trap, 1);
}

static void report_trap(int) {
    static const char text[] = "VIOLATION: an assertion fails, or a change of state is illegal\n";
    ssize_t written = write(STDOUT_FILENO, text, sizeof text - 1);
    (void)written;
    _exit(STATUS_VIOLATION);
}

static void on_traps(void (*handler)(int)) {
    signal(SIGABRT, handler);
    signal(SIGILL, handler);
    signal(SIGTRAP, handler);
}

/* --- The result ------------------------------------------------------------------------------- */

static enum status tell_violation(void) {
    static struct turn turns[DEPTH_MAX];
    turns[depth] = turn;
    uint32_t id = current;
    for (int i = depth - 1; i >= 0; i--) {
        turns[i] = (struct turn){states[id].move, states[id].choices};
        id = states[id].parent;
    }
    on_traps(report_trap);
    return replay_tell(turns, depth + 1);
}

static enum status search(void) {
    if (sigsetjmp(after_trap, 1) != 0) {
        return tell_violation();
    }
    on_traps(leave_search);
    enum status status = explore();
    return status == STATUS_VIOLATION ? tell_violation() : status;
}

int main(int count, char **words) {
    static const char *const results[] = {[STATUS_SAFE] = "complete and safe",
                                          [STATUS_VIOLATION] = "not safe",
                                          [STATUS_CUT_SHORT] = "CUT SHORT, so not known to be safe",
                                          [STATUS_WRONG_FOLD] = "THE FOLD IS WRONG"};
    if (!scope_parse(count, words)) {
        return USAGE;
    }
    if (scope.walks > 0) {
        return (int)replay_walks();
    }
    enum status status = search();
    printf("%s: %u states, up to %d moves, %.1f s of CPU\n", results[status], state_count,
           depth + 1, cpu_seconds());
    return (int)status;
}
