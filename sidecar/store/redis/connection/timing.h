#ifndef GAVEL_STORE_REDIS_CONNECTION_TIMING_H
#define GAVEL_STORE_REDIS_CONNECTION_TIMING_H

#include <stdint.h>

/* How fast the server has been, and the time limits that follow from it. All connections of a store
 * share one struct redis_timing. It starts zeroed, except for `useful_ns`. */

constexpr int REDIS_ROUND_TRIPS = 8; /* that are remembered */

struct redis_timing {
    int64_t useful_ns;   /* ttl - margin: no slower server can keep a leader */
    int64_t patience_ns; /* of the latest request for a lock */
    int64_t connect_ns;  /* how long the last successful attempt to connect took */
    int64_t round_trips_ns[REDIS_ROUND_TRIPS]; /* the newest first */
};

/* A live server may take this many times as long for one reply as for another. */
constexpr int REDIS_ROUND_TRIP_SPREAD = 4;

void redis_timing_connected(struct redis_timing *timing, int64_t connect_ns, int64_t round_trip_ns);
void redis_timing_replied(struct redis_timing *timing, int64_t round_trip_ns);

/* Whether each round trip uses up a noticeable part of a lease. */
[[nodiscard]] bool redis_timing_is_slow(const struct redis_timing *timing);
/* The silence after which a connection may be dead, for a request with this patience. */
int64_t redis_timing_silence_ns(const struct redis_timing *timing, int64_t patience_ns);
/* Enough time to connect, unless the server has become slower. At least `min_ns`. */
int64_t redis_timing_connect_ns(const struct redis_timing *timing, int64_t min_ns);
/* The same for each step of a connection that only listens. Allows for slow name lookups, and grows
 * with the failures in a row. */
int64_t redis_timing_step_ns(const struct redis_timing *timing, unsigned failures);
/* The longest wait for a step of connecting, or for a reply that has no timeout of its own. */
int64_t redis_timing_step_max_ns(const struct redis_timing *timing);

#endif
