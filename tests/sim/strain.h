#ifndef GAVEL_SIM_STRAIN_H
#define GAVEL_SIM_STRAIN_H

#include "world.h"

/*
 * Schedules whose only fault is a store that is slow, or serves few requests. It still works, so
 * there must be a leader while the fault lasts.
 *
 * They are a tenth of all schedules. Round trips take ttl/4 +- 50 %, or ttl/5 from the start. There
 * may be no leader only after the start and a handover. A handover may take 3 ttl, and the time of
 * --wait more where it can't have a clean mark.
 */

void strain_begin(struct world *world);
/* When a request reaches the store, if it would otherwise do so at `at_ns`. */
int64_t strain_arrival_ns(struct world *world, int64_t at_ns);

#endif
