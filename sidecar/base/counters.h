#ifndef GAVEL_BASE_COUNTERS_H
#define GAVEL_BASE_COUNTERS_H

#include "election/request.h"

#include <stddef.h>
#include <stdint.h>

/* All counters of the process, as shown by /metrics. Loop thread only. */

enum counter_listener { LISTENER_HTTP, LISTENER_HEALTH, LISTENER_SOCKET, LISTENER_COUNT };
enum counter_result { RESULT_YES, RESULT_NO, RESULT_UNSURE, RESULT_COUNT };
/* Reply codes: HTTP statuses, and ok and error on the socket. */
enum counter_code {
    CODE_200,
    CODE_204,
    CODE_400,
    CODE_404,
    CODE_405,
    CODE_413,
    CODE_414,
    CODE_421,
    CODE_500,
    CODE_503,
    CODE_403, /* these three only with --http-locks or --http-jobs */
    CODE_409,
    CODE_410,
    CODE_OK,
    CODE_ERROR,
    CODE_COUNT
};

constexpr int DURATION_BUCKETS = 12;
/* Upper bounds in seconds; the last bucket of a histogram is +Inf. */
extern const double duration_bounds_s[DURATION_BUCKETS];

struct histogram {
    uint64_t buckets[DURATION_BUCKETS + 1]; /* not cumulative */
    double sum_s;
    uint64_t count;
};
void histogram_add(struct histogram *histogram, double seconds);

/* The metric label of a code: "200", "ok". */
const char *counter_code_name(enum counter_code code);
/* The counter for an HTTP status. Unknown ones count as 500. */
enum counter_code counter_code_of(unsigned http_status);

struct transition_counter {
    uint64_t count;
    enum election_state to;
    enum election_reason reason;
};

struct election_counters {
    struct transition_counter *transitions; /* heap; only those that have occurred */
    size_t transition_count;
    int64_t last_renewal_real_ns; /* 0: never */
    uint64_t attached_apps;       /* gauge */
};
void counters_transition(struct election_counters *counters, enum election_state to,
                         enum election_reason reason);
/* Frees the members, not the struct. */
void counters_finish(struct election_counters *counters);

/* This sidecar's calls for named locks. */
struct lock_counters {
    bool used;              /* there has been a call, or there are no elections */
    bool closed;            /* the table grants nothing to this sidecar yet */
    uint64_t held, waiting; /* gauges */
    uint64_t granted, busy, failed, lost;
    const char *last_lost;  /* the name of that lock; may be NULL */
    int64_t oldest_ns;      /* BOOTTIME of the oldest grant that is still held; 0: there is none */
    int64_t fresh_until_ns; /* BOOTTIME; until then, the last step says how the store is doing */
    int64_t sent_ns;        /* BOOTTIME of the step in flight; 0: there is none */
    const char *problem;    /* why steps fail; NULL: they don't */
};

/* The servers of a store that needs a majority of them. */
struct node_counters {
    size_t total;         /* 0: it is another kind of store */
    size_t down;          /* their last request has failed */
    char down_names[256]; /* separated by commas, as far as they fit */
};

/* The replicas of the server that has an election's lease. Zeroed, nothing is known. */
struct replica_counts {
    unsigned connected;
    unsigned required; /* to confirm each grant and renewal */
};

struct counters {
    uint64_t api_requests[LISTENER_COUNT][CODE_COUNT];
    uint64_t watchers; /* gauge: watch connections on the socket */
    uint64_t waiters;  /* gauge: HTTP requests waiting for a change */
    uint64_t store_requests[OP_COUNT][RESULT_COUNT];
    struct histogram store_durations[OP_COUNT];
    double loop_lag_s; /* gauge: maximum between the stall monitor's last two beats */
    uint64_t loop_stalls;
    uint64_t clock_steps_real;
    struct lock_counters locks;
    struct election_counters *elections; /* one per board entry */
};

#endif
