#ifndef GAVEL_SEARCH_CHECKS_H
#define GAVEL_SEARCH_CHECKS_H

#include "world.h"

/* What a reader would get now. It hands out no validity. */
struct answer replica_answer(const struct replica *replica);

/* Sets world->violation if there are two leaders (P3), or if a token doesn't rise (P2). */
void check_promises(struct world *world);

/* False if too few grants and attempts are left for two leaders. */
bool overlap_is_possible(const struct world *world);

#endif
