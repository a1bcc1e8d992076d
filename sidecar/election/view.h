#ifndef GAVEL_ELECTION_VIEW_H
#define GAVEL_ELECTION_VIEW_H

#include "election/lease.h"
#include "election/reply.h"

/*
 * An immutable snapshot of one election for readers, replaced as a whole. The state alone does not
 * make an answer `leader`: view_answer() also checks the clocks each time.
 */
struct view {
    enum election_state state;
    enum election_reason reason;
    enum prior_doubt why_wait; /* why the grant has or had to wait */
    enum sit_out sit_out;
    uint64_t token; /* the grant's; only shown while it leads */
    struct lease lease;
    int64_t valid_for_ns;    /* the longest validity of an answer */
    int64_t wait_from_ns;    /* follower: BOOTTIME since which its wait already runs; or 0 */
    int64_t wait_until_ns;   /* pending: BOOTTIME at which the wait ends */
    int64_t since_real_ns;   /* CLOCK_REALTIME of the last change of state */
    int64_t granted_ms;      /* when we acquired the lock, ms since 1970; 0: we do not hold it */
    int64_t holder_since_ms; /* when `holder` acquired it; 0: not known */
    int64_t doubt_seen_ns;   /* newest handouts.doubted_ns that the core has processed */
    uint64_t index;          /* grows with each change of state, holder or token */
    uint32_t warnings;       /* enum warning */
    enum failover_safety safety;
    bool holder_has_our_identity; /* `holder` is then shown as IDENTITY~NONCE */
    char holder[HOLDER_MAX];      /* another candidate; empty: unknown. Never ourselves */
};

/*
 * Validities handed out to readers. Kept beside the view and passed to the core with every event,
 * because the lock must not be released while one of them runs.
 */
struct handouts {
    int64_t until_ns;     /* BOOTTIME at which the last validity ends */
    int64_t app_until_ns; /* the same for the attached application; reset when that has stopped */
    int64_t doubted_ns; /* BOOTTIME at which a reader found the REALTIME deadline passed; 0: none */
};

struct answer {
    enum election_state state;
    enum election_reason reason;
    bool leader;
    uint64_t token;      /* 0 unless leader */
    int64_t valid_ns;    /* 0 unless leader; whole milliseconds */
    int64_t deadline_ns; /* BOOTTIME, now + valid_ns; 0 unless leader */
};

/* Evaluates the view at `now` and records the validity in `handouts`. If the clocks contradict a
 * leader's view, the answer is `unknown`. Reentrant; reads no clock. */
struct answer view_answer(const struct view *view, struct instant now, struct handouts *handouts);

#endif
