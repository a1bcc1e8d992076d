#ifndef GAVEL_SIM_MEMBERS_LOOPS_H
#define GAVEL_SIM_MEMBERS_LOOPS_H

#include "schedule.h"
#include "stats.h"

/* Applications crash in loops beside a healthy replica, or all warm up when they lead. False: there
 * was a violation, and it has been printed. */
bool loops_run(const struct schedule *schedule, struct stats *stats);

#endif
