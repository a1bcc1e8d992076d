#ifndef GAVEL_CONFIG_SPELLING_H
#define GAVEL_CONFIG_SPELLING_H

#include "base/trim.h"

#include <stddef.h>

/* Suggestions for mistyped names. libc only, reentrant. */

/* The number of letters to add, drop, change or swap with a neighbour. Large if a text is too long
 * for a name. */
size_t spelling_distance(struct span typed, const char *name);

/* The best suggestion so far for a mistyped name. */
struct nearest {
    const char *name; /* NULL: none is close enough */
    size_t distance;
};
void nearest_offer(struct nearest *nearest, const char *name, size_t distance);

#endif
