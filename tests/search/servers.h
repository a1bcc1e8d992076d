#ifndef GAVEL_SEARCH_SERVERS_H
#define GAVEL_SEARCH_SERVERS_H

#include "world.h"

/* What Redis, Redlock and PostgreSQL have in common: servers that are a struct model_store. */

#define SERVER_FAULTS (FAULT_BIT(FAULT_RESTART) | FAULT_BIT(FAULT_FAILOVER))

void servers_start(struct world *world);

/* Flushes, restarts, failovers, restores, and steps of the clock. */
void servers_offer_moves(struct moves *moves, int node);

/* Offers to take a backup of the node, for each fault that can bring one back. */
void servers_offer_backups(struct moves *moves, int node);

/* "the copy", or which one if there are several. */
const char *servers_backup_name(const struct world *world, int at);

/* Removes the backup from the world, and returns it. */
struct backup servers_use_backup(struct world *world, int at);

/* "yes" or "no", with what matters for the story. */
const char *servers_describe(const struct lock_request *request, const struct key_result *result);

#endif
