#ifndef GAVEL_SEARCH_APP_H
#define GAVEL_SEARCH_APP_H

#include "world.h"

/* With scope.attached, each replica has an application that works for as long as it may, as under
 * `gavel exec`: until the lease that it knows of ends, or until it sends `done`. */

void app_attach(struct world *world, int who);
void app_obey(struct world *world, int who, const struct election_actions *actions);
void app_offer_moves(struct moves *moves, int who);

#endif
