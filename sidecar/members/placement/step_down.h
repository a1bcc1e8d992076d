#ifndef GAVEL_MEMBERS_PLACEMENT_STEP_DOWN_H
#define GAVEL_MEMBERS_PLACEMENT_STEP_DOWN_H

#include "members/rule.h"

/* When a leader steps down, and for whom. */

struct step_down {
    uint64_t token;              /* of the last grant that we have decided to end; 0: none */
    enum election_reason reason; /* why we have decided to end the grant `token` */
    uint64_t successor;          /* for whom we last stepped down; 0: for nobody */
    int64_t next_try_ns;         /* we step down for no better member before this */
    int64_t left_unready_ns;     /* when we last stepped down unready; 0: it no longer counts */
    enum member_cause left_for;  /* our cause at `left_unready_ns`, or CAUSE_NONE */
    bool must_release;           /* gavelctl resign --leaving has been run under this grant */
    bool was_ready;              /* we have been ready at some time while our grant has led */
    bool ends_soon;              /* a step down is near, because our application has failed */
    bool gave_way;               /* we left for a better member, and have seen no grant since */
    unsigned char refusals, unready_steps;
};

/* Whether rule 1 applies. The result is `paused` in the advice. */
[[nodiscard]] bool step_down_is_paused(const struct candidacy *candidacy);
/* Applies rules 2 to 9, which set `token`, `reason` and `ends_soon`. Call step_down_settle() first,
 * and set `paused` in the advice. Returns the successor if we now step down by --preempt or
 * --spread, and otherwise NULL. */
const struct member *step_down_advise(struct step_down *own, const struct candidacy *candidacy);
/* Forgets our unready steps down once they no longer count. Also call it when we stop leading,
 * while candidacy->we_lead is still set. */
void step_down_settle(struct step_down *own, const struct candidacy *candidacy);
/* Call it while our record still has the old cause. */
void step_down_before_new_cause(struct step_down *own, const struct candidacy *candidacy);
/* Call it when candidacy->holder is that of a new grant. `acquired`: we have just got the lock.
 * Returns whether `successor` has failed to take over. */
[[nodiscard]] bool step_down_new_holder(struct step_down *own, const struct candidacy *candidacy,
                                        bool acquired);
/* gavelctl resign --leaving: we release the lock if we hold it now. */
void step_down_leave(struct step_down *own, const struct candidacy *candidacy);
/* Whether the leader still waits for this member to see the request for a transfer. */
[[nodiscard]] bool step_down_awaits(const struct candidacy *candidacy, const struct member *member,
                                    const struct transfer_record *transfer);

#endif
