#ifndef GAVEL_SIM_MAP_H
#define GAVEL_SIM_MAP_H

#include "schedule.h"

/*
 * `sim --map`: the time without work after each fault at each duration, beside the bound that
 * safety needs. A cell is one store, fault, situation, phase and duration. It is played once for
 * each seed, with the default times, and its worst result counts. check_map.py judges the results.
 */

constexpr int MAP_SEEDS = 4; /* by default */

/* Prints a line for each cell whose name begins with `prefix`. False: there is no such cell. The
 * schedule has the first seed, and is set to the one being played. */
bool map_draw(struct schedule *schedule, uint64_t seed_count, const char *prefix);

#endif
