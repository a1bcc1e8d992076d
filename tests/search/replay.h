#ifndef GAVEL_SEARCH_REPLAY_H
#define GAVEL_SEARCH_REPLAY_H

#include "world.h"

/* Plays schedules twice, with the fold and without it, and compares the two worlds. */

enum status { STATUS_SAFE, STATUS_VIOLATION, STATUS_CUT_SHORT, STATUS_WRONG_FOLD };

struct turn {
    int move;         /* index into world_moves() */
    uint64_t choices; /* see choices.h */
};

/* Prints the schedule as it goes without the fold, and then what was violated. */
enum status replay_tell(const struct turn *turns, int count);

/* Compares scope.walks random schedules. Prints the shortest one that differs. */
enum status replay_walks(void);

#endif
