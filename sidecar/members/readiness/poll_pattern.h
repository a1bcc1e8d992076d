#ifndef GAVEL_MEMBERS_READINESS_POLL_PATTERN_H
#define GAVEL_MEMBERS_READINESS_POLL_PATTERN_H

#include "members/rule.h"

/*
 * How the application uses its sidecar: it polls, asks only when a task is due, or doesn't ask at
 * all. That tells people what its silence means. It must never decide who leads, because an
 * application in a crash loop looks like one that asks rarely.
 */

/* The application's asks over the sidecar's whole life. */
struct poll_pattern {
    int64_t series_ns;        /* for how long it has asked since its last pause */
    int64_t following_ns;     /* the part of `series_ns` in which we held no lease */
    int64_t last_pause_ns;    /* the length of the last pause */
    int64_t total_ns;         /* the sum of all its series */
    unsigned pauses;          /* pauses in a row, with only bursts of asks between them */
    int64_t longest_pause_ns; /* the longest of `pauses` */
    bool polls;               /* it has shown that it asks all the time when it is healthy */
};

/* Call it for each ask, before activity.c notes that ask. */
void poll_pattern_note_ask(struct poll_pattern *pattern, const struct group *group);

/* The longest pause of an application that asks too rarely for --ask-timeout, or else 0. */
int64_t poll_pattern_rare_pause_ns(const struct group *group);
/* Whether --ask-timeout has passed, and the application has at most made one burst of asks. */
[[nodiscard]] bool poll_pattern_never_asks(const struct group *group);
/* Whether our application used to poll, and has stopped or only just resumed.  Call it once our
 * record has the results of activity_step(). */
[[nodiscard]] bool poll_pattern_has_stopped(const struct group *group);
/* Whether the record shows an application that polls steadily. */
[[nodiscard]] bool poll_pattern_keeps_asking(const struct member_record *record);

#endif
