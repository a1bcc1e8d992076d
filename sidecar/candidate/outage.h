#ifndef GAVEL_CANDIDATE_OUTAGE_H
#define GAVEL_CANDIDATE_OUTAGE_H

#include <stdint.h>

/* Decides which of an election's store problems are logged. There is one line a second at most, and
 * a problem that is in the log already backs off to one a minute. Start with a zeroed struct
 * outage. */

constexpr int OUTAGE_PROBLEMS_MAX = 4;

struct outage {
    int64_t logged_ns;   /* when the last line was written; 0: never */
    int64_t interval_ns; /* from then until a problem is repeated */
    uint64_t suppressed;
    uint32_t problems[OUTAGE_PROBLEMS_MAX]; /* hashes of the last ones in the log */
    unsigned problem_count;
    bool last_was_good;
};

/* Call it for each reply, with an empty `problem` for a good one. If it returns true, *suppressed
 * is the number of problems that were skipped since the last line. */
[[nodiscard]] bool outage_should_log(struct outage *outage, const char *problem, int64_t now_ns,
                                     uint64_t *suppressed);

#endif
