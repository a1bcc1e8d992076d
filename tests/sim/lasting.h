#ifndef GAVEL_SIM_LASTING_H
#define GAVEL_SIM_LASTING_H

#include "world.h"

/*
 * `sim --lasting`: the first leader's link to the store gets a fault that never ends. The link is
 * cut, slow, or keeps being reset or stalled. The other hosts and the store are healthy, and the
 * ttl and the margin are the defaults.
 *
 * While the fault lasts, at most three new grants may lead, and each time without a leader is
 * limited. A cut link may cost as much as a lost host, and so may a stall on PostgreSQL. On other
 * stores a stall may cost W more, because a held renewal extends a lease that its holder has given
 * up. On a slow link, or after a reset during a comeback, that wait may begin 6 s later.
 */

void lasting_begin(struct world *world);
/* How much longer a message to or from this host takes, if it is sent now. */
int64_t lasting_delay_ns(struct world *world, const struct host *host);

#endif
