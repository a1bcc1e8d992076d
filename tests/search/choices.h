#ifndef GAVEL_SEARCH_CHOICES_H
#define GAVEL_SEARCH_CHOICES_H

#include "rng.h"

/*
 * The adversary's choices within one move, such as the fate of each request. The code of a move
 * just calls choose(), and the search plays the move again for each sequence of choices. A sequence
 * is one number, with a digit for each choice.
 */

/* Starts a move that follows this sequence. After its end, each choice is 0. */
void choices_follow(uint64_t sequence);

/* Starts a move with random choices, most of which are 0. */
void choices_draw(struct rng *rng);

/* Returns a number below `count`. */
int choose(int count);

/* A choice of two, which stays the same for the rest of the move. */
bool choose_once(void);

/* The sequence of the move so far. */
uint64_t choices_made(void);

/* The sequence after that of the last move. Returns false if all have been tried. */
bool choices_next(uint64_t *sequence);

#endif
