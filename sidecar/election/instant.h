#ifndef GAVEL_ELECTION_INSTANT_H
#define GAVEL_ELECTION_INSTANT_H

#include <stdint.h>

/*
 * A point in time on both clocks, in nanoseconds.
 *
 * CLOCK_BOOTTIME keeps running while the host is suspended. All leases and waits use it.
 * CLOCK_REALTIME may only shorten a lease. Once corrected, it alone shows that a VM was paused.
 */
struct instant {
    int64_t boot_ns;
    int64_t real_ns;
};

constexpr int64_t NS_PER_US = 1000;
/* These are macros because the C client defines them too, and some files include both headers. */
#define NS_PER_MS INT64_C(1000000)
#define NS_PER_S INT64_C(1000000000)
#define NEVER_NS INT64_MAX /* a deadline that never comes */

#endif
