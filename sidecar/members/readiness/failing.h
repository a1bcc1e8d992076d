#ifndef GAVEL_MEMBERS_READINESS_FAILING_H
#define GAVEL_MEMBERS_READINESS_FAILING_H

#include "members/rule.h"

/* Whether our work or that of the holder fails, as their applications report it. */

struct failing_work {
    int64_t since_ns;  /* when `fails` last changed */
    bool fails;        /* our application says that its work in this election fails */
    bool inherited;    /* the predecessor of our grant has stepped down unready too */
    bool holder_fails; /* the holder is another member, and its work fails */
};

/* Only a leader can fail, because a follower does no work that could prove the opposite. */
void failing_set(struct failing_work *work, const struct candidacy *candidacy, bool failing);
void failing_step(struct failing_work *work, const struct candidacy *candidacy);

#endif
