#ifndef GAVEL_SIM_MEMBERS_SLEEP_H
#define GAVEL_SIM_MEMBERS_SLEEP_H

#include "schedule.h"
#include "stats.h"

/* Applications run the loop for production, which sleeps in the sidecar. False: there was a
 * violation, and it has been printed. */
bool sleep_run(const struct schedule *schedule, struct stats *stats);

#endif
