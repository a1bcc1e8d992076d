#ifndef GAVEL_STORE_REDLOCK_JOBS_CASPAXOS_H
#define GAVEL_STORE_REDLOCK_JOBS_CASPAXOS_H

#include "store/redlock/fanout.h"

/* Reads and replaces the records of jobs on Redlock, with CASPaxos. A read takes one round, and a
 * write three. caspaxos.c has the rules for a write, and caspaxos_read.c those for a read. `key`
 * names the hash of the cells, for messages. */
void caspaxos_start(struct fanout *fanout, struct store_batch *batch, const char *key,
                    const struct fanout_caller *caller);

#endif
