#ifndef GAVEL_SIM_CHECKS_H
#define GAVEL_SIM_CHECKS_H

#include "world.h"

/*
 * The invariants. All bookkeeping is the simulator's own. It relies on a candidate's answers, views
 * and requests, not on its internal state.
 */

/* Call before the process gets an event. Replies extend or end the grant's lease. */
void checks_event(struct world *world, struct host *host, const struct election_event *event);

/* Checks the actions of a step. */
void checks_actions(struct world *world, const struct host *host,
                    const struct election_actions *actions);

/* Call before the view is published. The change of state must be legal. */
void checks_view(struct world *world, struct host *host, const struct view *view);

/* Call before an operation goes to the store. There may be only one, and P4 must hold. */
void checks_operation(struct world *world, const struct host *host,
                      const struct election_actions *actions);

/* Call after the store has executed a request. Checks tokens and keys. */
void checks_applied(struct world *world, const struct message *message,
                    const struct lock_key *before, const struct key_result *result);

/* Checks a reader's answer against P1, P2 and P3. */
void checks_answer(struct world *world, struct host *host, struct instant now,
                   const struct answer *answer, enum reader reader);

/* Call when that reader of the process no longer relies on its yes. */
void checks_end_validity(struct world *world, const struct host *host, enum reader reader);

/* The application may work until `end_ns`, its deadline to stop. */
void checks_app_validity(struct world *world, const struct host *host, int64_t end_ns);

/* Call when the host's applications are known to have stopped. */
void checks_forget_validities(struct world *world, const struct host *host);

/* Checks P3 against the other program on a compare-and-swap record. */
void checks_rival(struct world *world);

/* Samples whether anybody leads. */
void checks_sample(struct world *world);

/* Call at the end of the schedule, when somebody must lead. */
void checks_end(struct world *world);

/* P2 (tokens.c) */
void checks_token_issued(struct world *world, const struct lock_request *request,
                         const struct key_result *result);
/* `recorded`: the token on record before. */
void checks_token_minted(struct world *world, const unsigned char *nonce, uint64_t token,
                         uint64_t recorded, uint64_t clock_ms);
void checks_token_answered(struct world *world, const struct host *host, uint64_t token);
/* Whether the token issued as number `order` may be lower than an older one. */
bool checks_token_excused(const struct world *world, unsigned order);

#endif
