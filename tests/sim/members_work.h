#ifndef GAVEL_SIM_MEMBERS_WORK_H
#define GAVEL_SIM_MEMBERS_WORK_H

#include "schedule.h"
#include "stats.h"

/* Applications poll, and work for a while on each yes. False: there was a violation, and it has
 * been printed. */
bool work_run(const struct schedule *schedule, struct stats *stats);

#endif
