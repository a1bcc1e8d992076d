#ifndef GAVEL_SEARCH_LINKS_H
#define GAVEL_SEARCH_LINKS_H

#include "world.h"

/* The network, where the adversary chooses the fate of each request. */

/* The link must be idle. The caller fills in the request that this returns. */
struct request *link_send(struct world *world, int who, int at);

/* Ends a move: all requests get their fate, until only slow ones are in flight. */
void links_settle(struct world *world);

/* Executes the link's request, whose reply is then in flight. */
void link_execute(struct world *world, int who, int at);

/* The sender no longer waits on this link. A slow request may still arrive. */
void link_abandon(struct world *world, int who, int at);

/* A stuck request arrives. */
void links_land(struct world *world, int who, int at);

void links_offer_moves(struct moves *moves, int who);

#endif
