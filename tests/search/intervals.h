#ifndef GAVEL_SEARCH_INTERVALS_H
#define GAVEL_SEARCH_INTERVALS_H

#include "election/election.h"

/*
 * No promise depends on when a request is sent (election/intervals.h), or on who goes first
 * (election/acquire_delay.h). So the adversary decides both, which covers every jitter, back-off
 * and rank. intervals.c replaces those functions of the core.
 */

/* Call it before each step. The next request is due if the event is a tick, and otherwise not. A
 * follower only looks if the event's advice has graces. */
void intervals_override(struct election *election, struct election_event *event);

#endif
