#ifndef GAVEL_STORE_REDLOCK_REGISTERS_H
#define GAVEL_STORE_REDLOCK_REGISTERS_H

#include "store/redlock/fan.h"

/*
 * The records of jobs on Redlock. Each is a register as in CASPaxos, made of the nodes' own
 * compare-and-swap. The records of a batch share their rounds: a read takes one, a write three.
 *
 * - Read. A node knows a record if it has accepted a text since it last may have lost data. If a
 *   majority knows it, only these nodes count. The text is the one with the highest ballot. It is
 *   reported once a majority has that ballot, and otherwise written again first.
 * - Promise, then accept. Each replaces the exact cell of the round before, and needs a majority of
 *   the nodes that count. The ballot is above all that were read, and at least the nodes' clock.
 * - If no majority knows the record, later texts may be lost. All nodes count then, and the text
 *   gets a loss mark. To keep that rare, a reader writes the record again if any node lacks it.
 *   A node that refuses writes is no part of that majority while the others can form one.
 * - While the text has a loss mark, one that supersedes it is taken from any cell, with a new mark.
 * - If there is no majority without nodes that hide their identity, all count, but the reply names
 *   no server, and no node knows what it accepts.
 * - The cells of a deleted record go once every node has the deletion.
 *
 * `key` names the hash of the cells, for messages.
 */
void registers_start(struct fan *fan, struct store_batch *batch, const char *key,
                     const struct fan_caller *caller);

#endif
