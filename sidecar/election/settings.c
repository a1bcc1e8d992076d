#include "election/settings.h"

#include "election/instant.h"

constexpr int64_t ATTEMPT_MAX_NS = 2 * NS_PER_S;

int64_t election_attempt_ns(const struct election_config *config) {
    int64_t attempt_ns = config->ttl_ns / 6;
    return attempt_ns < ATTEMPT_MAX_NS ? attempt_ns : ATTEMPT_MAX_NS;
}

int64_t election_grace_ns(const struct election_config *config) {
    int64_t pace_ns = config->ttl_ns / 3;
    bool sooner = !config->unwatched && config->poll_ns < pace_ns;
    return config->ttl_ns / 10 + (sooner ? config->poll_ns : pace_ns);
}
