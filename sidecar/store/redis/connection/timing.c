#include "store/redis/connection/timing.h"

#include "base/minmax.h"
#include "election/instant.h"

#include <stddef.h>

constexpr int SLOW_SHARE = 4;          /* of the patience */
constexpr int CONNECT_ROUND_TRIPS = 6; /* TCP, TLS and the handshake, with a reserve */
constexpr int SILENT_ROUND_TRIPS_MAX = 5;
constexpr int64_t STEP_MIN_NS = NS_PER_S;
constexpr int STEP_DOUBLINGS = 3;
constexpr int64_t STEP_MAX_NS = 30 * NS_PER_S;

/* One slow reply is a pause of the server, and says nothing about the next. */
static int64_t usual_ns(const struct redis_timing *timing) {
    return min_i64(timing->round_trips_ns[0], timing->round_trips_ns[1]);
}

static int64_t slowest_ns(const struct redis_timing *timing) {
    int64_t max_ns = 0;
    for (size_t i = 0; i < REDIS_ROUND_TRIPS; i++) {
        max_ns = max_i64(max_ns, timing->round_trips_ns[i]);
    }
    return max_ns;
}

void redis_timing_connected(struct redis_timing *timing, int64_t connect_ns,
                            int64_t round_trip_ns) {
    timing->connect_ns = connect_ns;
    for (size_t i = 0; i < REDIS_ROUND_TRIPS; i++) {
        timing->round_trips_ns[i] = round_trip_ns;
    }
}

void redis_timing_replied(struct redis_timing *timing, int64_t round_trip_ns) {
    for (size_t i = REDIS_ROUND_TRIPS - 1; i > 0; i--) {
        timing->round_trips_ns[i] = timing->round_trips_ns[i - 1];
    }
    timing->round_trips_ns[0] = round_trip_ns;
}

bool redis_timing_is_slow(const struct redis_timing *timing) {
    return usual_ns(timing) > timing->patience_ns / SLOW_SHARE;
}

/* A distant server is steadily slow, and a leader needs the rest of its lease to connect again.
 * Round trips that vary show a queue, which the handshake of a spare would only make longer. */
int64_t redis_timing_silence_ns(const struct redis_timing *timing, int64_t patience_ns) {
    int64_t trip_ns = usual_ns(timing);
    int64_t wait_ns = 2 * trip_ns + 3 * (slowest_ns(timing) - trip_ns);
    return max_i64(patience_ns, min_i64(wait_ns, SILENT_ROUND_TRIPS_MAX * trip_ns));
}

int64_t redis_timing_connect_ns(const struct redis_timing *timing, int64_t min_ns) {
    /* If a queue has just begun, an attempt that gives up early is followed by two more. */
    int64_t needed_ns =
        max_i64(CONNECT_ROUND_TRIPS * usual_ns(timing), 3 * timing->round_trips_ns[0]);
    return max_i64(min_i64(needed_ns, redis_timing_step_max_ns(timing)), min_ns);
}

int64_t redis_timing_step_ns(const struct redis_timing *timing, unsigned failures) {
    int64_t seen_ns = min_i64(2 * timing->connect_ns, redis_timing_step_max_ns(timing));
    return redis_timing_connect_ns(
        timing,
        max_i64(seen_ns, STEP_MIN_NS << (failures < STEP_DOUBLINGS ? failures : STEP_DOUBLINGS)));
}

int64_t redis_timing_step_max_ns(const struct redis_timing *timing) {
    return min_i64(max_i64(timing->useful_ns, STEP_MIN_NS), STEP_MAX_NS);
}
