#ifndef GAVEL_SIM_SCENARIOS_H
#define GAVEL_SIM_SCENARIOS_H

#include "world.h"

/*
 * Sequences of faults that could lead to two leaders, and that rarely occur by chance. The
 * candidates are not aware of them.
 */

constexpr int SCENARIOS = 11;
constexpr int SCENARIO_SHORT_GRANT = 9; /* needs different ttls */

/* Starts a scenario unless another one is in progress. */
void scenarios_start(struct world *world, int kind);

#endif
