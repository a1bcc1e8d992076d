#ifndef GAVEL_MEMBERS_READINESS_WORK_H
#define GAVEL_MEMBERS_READINESS_WORK_H

#include "members/rule.h"

/* The work that the application has announced, for which a step down waits. */

/* The last piece of work that the application has announced in one election. */
struct work {
    int64_t until_ns; /* 0: the work has ended */
    int64_t length_ns;
    uint64_t token;        /* of the grant under which it began; 0: there has been none */
    int64_t due_ns;        /* like until_ns, but only work_end() clears it */
    bool overran;          /* due_ns has passed */
    bool lost_port;        /* the port has reopened, but only after a step down had become due */
    int64_t closed_for_ns; /* the total length of such outages of the port in this piece */
    unsigned unended;      /* pieces in a row that may have ended in a crash; see work_end() */
};

/* The application announces a piece of work under this grant. The last one must have ended. */
void work_begin(struct work *work, const struct group *group, uint64_t token, int64_t length_ns);
/* The application has sent work=, with any time. If it had been silent for a whole window or its
 * port had closed, it may have crashed and been restarted. Such pieces are counted in `unended`. */
void work_end(struct work *work, const struct group *group);

constexpr int WORK_UNENDED_REPORTED = 3;

/* Whether the last WORK_UNENDED_REPORTED pieces may all have ended in a crash. A healthy loop with
 * long pieces and no work=0s looks the same, so this is no reason to step down. */
[[nodiscard]] bool work_is_not_ended(const struct candidacy *candidacy);

/* Ends work whose time is over, and work that the election has overtaken. */
void work_step(struct work *work, const struct candidacy *candidacy);

/* Call this before the port is noted as open. A step down for a closed port waits for the work, and
 * a restarted application must not escape it by listening again. So the replica stays unready until
 * the piece has ended. Returns whether `lost_port` has turned true. */
[[nodiscard]] bool work_note_open_port(struct work *work, const struct group *group);
/* Call this after the advice, which has carried out that step down if there is a successor.
 * Returns whether `lost_port` has turned false. */
[[nodiscard]] bool work_settle(struct work *work);

/* Until when a step down has to wait, which may be in the past; 0: no work is announced. */
int64_t work_deadline_ns(const struct candidacy *candidacy);
/* Whether we hold the lock, and have to keep it for now. If so, the group is stepped at the end. */
[[nodiscard]] bool work_defers_step_down(const struct candidacy *candidacy);
/* Whether the application is at work for any election. */
[[nodiscard]] bool work_is_in_progress(const struct group *group);

constexpr int WORK_TEXT_SIZE = IDENTITY_MAX + RECORD_ELECTION_SIZE + 80;

/* Describes the work that defers our step down in this election, or in any of ALL_ELECTIONS.
 * Returns false if there is none. The text stays the same while that work lasts. */
[[nodiscard]] bool work_describe(const struct group *group, size_t election,
                                 char text[WORK_TEXT_SIZE]);

#endif
