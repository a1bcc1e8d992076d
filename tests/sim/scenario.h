#ifndef GAVEL_SIM_SCENARIO_H
#define GAVEL_SIM_SCENARIO_H

#include "world.h"

/* Shared by the scenario files. */

/* A random time between two percentages of the longest ttl. */
int64_t scenario_ttl_share(struct world *world, int64_t low_percent, int64_t high_percent);

/* The scenario is over, and another one may start. */
void scenario_done(struct world *world);

/* The step is not possible yet. Tries again later, and gives up after many tries. */
void scenario_again(struct world *world, const struct message *message, int64_t delay_ns);

/* The current leader, also stored in the scenario. NULL: there is none. */
struct host *scenario_find_leader(struct world *world);
struct host *scenario_pick_other(struct world *world);

/* Crashes all hosts but the leader. */
void scenario_crash_others(struct world *world, int64_t back_after_ns);

void scenario_lose(struct world *world, const struct message *message);
void scenario_fall_back(struct world *world, const struct message *message);
void scenario_retry(struct world *world, const struct message *message);
void scenario_unled(struct world *world, const struct message *message);
void scenario_late_release(struct world *world, const struct message *message);
void scenario_late_acquire(struct world *world, const struct message *message);
void scenario_vm_pause(struct world *world, const struct message *message);
void scenario_silence(struct world *world, const struct message *message);
void scenario_slow_grant(struct world *world, const struct message *message);
void scenario_short_grant(struct world *world, const struct message *message);
void scenario_revival(struct world *world, const struct message *message);
void scenario_notes(struct world *world, const struct message *message);
void scenario_stall(struct world *world, const struct message *message);

#endif
