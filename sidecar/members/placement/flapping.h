#ifndef GAVEL_MEMBERS_PLACEMENT_FLAPPING_H
#define GAVEL_MEMBERS_PLACEMENT_FLAPPING_H

#include "members/rule.h"

/*
 * How long a member has worked without a fault, and how often it has failed as the leader. Each
 * member measures this itself and puts it in its record, because readers would miss a short fault.
 * A process can't count its own restarts, so the leader that steps down for it does that.
 */

struct flapping {
    bool works;         /* we compete, and the store replies */
    bool lost_by_fault; /* a fault has ended our grant, and nobody has taken over yet */
    unsigned char losses;
    int64_t works_since_ns;
    struct handover *handovers; /* the oldest first */
    size_t handover_count;
};

/* Call it with each step of the election, before the candidacy is updated. */
void flapping_observe(struct flapping *flapping, const struct candidacy *candidacy);
/* Call it for a new grant, before the candidacy is updated. True: our record has changed. */
[[nodiscard]] bool flapping_new_holder(struct flapping *flapping, const struct candidacy *candidacy,
                                       uint64_t holder);
/* The application has ended under our last grant. */
void flapping_app_ended(struct flapping *flapping, const struct candidacy *candidacy,
                        enum app_end end);
/* Sets the steadiness in our next record. */
void flapping_report(struct member_record *self, const struct group *group);

/* A member's steadiness in one election. All zero if its record has none. */
struct steadiness flapping_reported(const struct candidacy *candidacy,
                                    const struct member_record *record);
/* How often the delay of --preempt and --spread is doubled for this member. */
unsigned flapping_doublings(const struct candidacy *candidacy, const struct member *member);
/* Whether the member has worked for the delay, with its doublings. */
[[nodiscard]] bool flapping_has_lasted(const struct candidacy *candidacy,
                                       const struct member *member, int64_t delay_ns);
/* We step down for this member by --preempt or --spread. */
void flapping_hand_over(struct flapping *flapping, const struct candidacy *candidacy,
                        const struct member *member);
/* Call it after a successful exchange. It notes which members have left on purpose. */
void flapping_read_history(struct flapping *flapping, const struct candidacy *candidacy);

#endif
