#ifndef GAVEL_SEARCH_PACE_H
#define GAVEL_SEARCH_PACE_H

#include "election/election.h"

/*
 * No promise depends on when a request is sent (election/pace.h), or on who goes first
 * (election/turn.h). So the adversary decides both, which covers every jitter, back-off and rank.
 * pace.c replaces those functions of the core.
 */

/* Call it before each step. The next request is due if the event is a tick, and otherwise not. A
 * follower only looks if the event's advice has graces. */
void pace_override(struct election *election, struct election_event *event);

#endif
