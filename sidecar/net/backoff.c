#include "net/backoff.h"

#include "base/random.h"
#include "election/instant.h"

#include <assert.h>

constexpr int64_t FIRST_NS = 50 * NS_PER_MS;
constexpr int DOUBLINGS_MAX = 10;
constexpr int64_t LEASE_MAX_NS = 900 * NS_PER_MS;

int64_t backoff_spread(int64_t max_ns) {
    assert(max_ns >= 0);
    uint64_t random = 0;
    random_bytes(&random, sizeof random);
    return (int64_t)(random % ((uint64_t)max_ns + 1));
}

int64_t backoff_fail(struct backoff *backoff, int64_t max_ns) {
    assert(max_ns > 0);
    unsigned doublings = backoff->failures < DOUBLINGS_MAX ? backoff->failures : DOUBLINGS_MAX;
    int64_t step_ns = FIRST_NS << doublings;
    if (step_ns > max_ns) {
        step_ns = max_ns;
    }
    backoff->failures++;
    return step_ns / 2 + backoff_spread(step_ns / 2);
}

int64_t backoff_max_ns(int64_t ttl_ns) {
    int64_t max_ns = ttl_ns / 10;
    if (max_ns < FIRST_NS) {
        return FIRST_NS;
    }
    return max_ns < LEASE_MAX_NS ? max_ns : LEASE_MAX_NS;
}
