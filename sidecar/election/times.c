/* Times that both the steps and their pace derive from the settings. */
#include "election/election.h"
#include "election/turn.h"

#define ATTEMPT_MAX_NS (2 * NS_PER_S)

int64_t election_attempt_ns(const struct election_config *config) {
    int64_t attempt_ns = config->ttl_ns / 6;
    return attempt_ns < ATTEMPT_MAX_NS ? attempt_ns : ATTEMPT_MAX_NS;
}

int64_t election_overtime_ns(const struct election *election) {
    if (!election->standalone || election->config->step_down || election->leaving != LEAVING_NO) {
        return 0;
    }
    if (election->config->notes && turn_hands_over(election)) {
        return 0; /* the late mark hands over one round trip sooner */
    }
    return election->config->margin_ns;
}

int64_t election_grace_ns(const struct election_config *config) {
    int64_t pace_ns = config->ttl_ns / 3;
    bool sooner = !config->unwatched && config->poll_ns < pace_ns;
    return config->ttl_ns / 10 + (sooner ? config->poll_ns : pace_ns);
}

int64_t election_wait_ns(const struct election *election) {
    int64_t wait_ns = election->config->ttl_ns;
    if (election->config->wait_floor_ns > wait_ns) {
        wait_ns = election->config->wait_floor_ns;
    }
    return election->longest_ttl_ns > wait_ns ? election->longest_ttl_ns : wait_ns;
}
