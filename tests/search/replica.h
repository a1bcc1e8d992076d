#ifndef GAVEL_SEARCH_REPLICA_H
#define GAVEL_SEARCH_REPLICA_H

#include "world.h"

/* One sidecar: the shipped election, with the adversary in place of its timers. */

/* Starts the process, which knows nothing. */
void replica_start(struct world *world, int who);

/* Passes one event to the election, and its request to the store. */
void replica_step(struct world *world, int who, struct election_event *event);
void replica_reply(struct world *world, int who, const struct store_reply *reply);

void replica_offer_moves(struct moves *moves, int who);

/* The request as the models of Redis and PostgreSQL take it, without what they won't read. */
struct lock_request replica_lock_request(const struct world *world, int who,
                                         const struct store_request *request);

/* A nonce is its replica and a number. Newer ones compare as smaller. */
void nonce_make(unsigned char nonce[NONCE_BYTES], int who, unsigned number);
int nonce_owner(const unsigned char nonce[NONCE_BYTES]); /* -1: it is zeroed */
unsigned nonce_number(const unsigned char nonce[NONCE_BYTES]);

#endif
