#ifndef GAVEL_PUBLISH_RECENT_H
#define GAVEL_PUBLISH_RECENT_H

#include "election/view.h"
#include "publish/board_members.h"

/* What has happened in the last minutes. The alerts look back that far, so the verdict must too.
 * Zeroed at first. Times are BOOTTIME. */

constexpr int RECENT_MINUTES = 15;
constexpr int RECENT_CHANGES = 5; /* of leader, within BOARD_FLAPPING_MINUTES, are too many */
/* If faults have caused this many of them, it was not just one restart of the store. */
constexpr int RECENT_FAULTS = 3;

enum recent_kind {
    RECENT_STALLS,
    RECENT_CLOCK_STEPS,
    RECENT_LOCKS_LOST,
    RECENT_FAILED_LOCK_CALLS,
    RECENT_ANSWERED_LOCK_CALLS,
    RECENT_RENEWALS,
    RECENT_FAILED_RENEWALS,
    RECENT_LATE_RENEWALS,
    RECENT_KINDS
};

struct recent_totals {
    uint64_t of[RECENT_KINDS];
};

/* Of the process. */
struct recent {
    struct recent_totals starts[RECENT_MINUTES + 1]; /* at the start of each minute; a ring */
    struct recent_totals last;                       /* of the last sample */
    int64_t minute;                                  /* the same */
    unsigned lagging;                                /* samples in a row with a late loop */
    uint64_t late_renewals;
    int64_t longest_lease_ns;
};

/* Of one election. */
struct recent_election {
    uint64_t leader;                    /* our token, or a hash of another holder; 0: none yet */
    uint32_t changes_s[RECENT_CHANGES]; /* when that changed, the newest first; 0: never */
    uint32_t faults_s[RECENT_FAULTS];   /* the same for the changes that a fault has caused */
    uint64_t fault_leader;              /* `leader` at the last of them */
    uint32_t failure_s;
    const char *failure; /* how the application last cost us the lock; NULL: it never has */
    /* Wall-clock time at which a fault last ended our leadership or gave us the lock; 0: never. */
    int64_t unplanned_ms;
};

struct board;

/* Call it at each beat of the stall monitor. */
void recent_sample(struct board *board, int64_t now_ns);
/* How often it has happened in the last `minutes`, and up to one more. */
uint64_t recent_count(const struct board *board, enum recent_kind kind, int minutes);
/* In how many different minutes of that time it has happened. */
int recent_count_minutes(const struct board *board, enum recent_kind kind, int minutes);
/* Whether the loop has been late for several beats of the stall monitor. */
[[nodiscard]] bool recent_loop_lags(const struct recent *recent);

/* The election's view is replaced. */
void recent_observe(struct recent *recent, struct recent_election *election,
                    const struct view *before, const struct view *after, struct instant now);
/* `failure` is static. */
void recent_app_failed(struct recent_election *election, const char *failure, struct instant now);
/* The leader changes, and it is no planned handover. */
void recent_unplanned_change(struct recent_election *election, struct instant now);

[[nodiscard]] bool recent_is_flapping(const struct recent_election *election, int64_t now_ns);
[[nodiscard]] bool recent_has_many_faults(const struct recent_election *election, int64_t now_ns);
/* NULL: there was none within RECENT_MINUTES. */
const char *recent_app_failure(const struct recent_election *election, int64_t now_ns);

#endif
