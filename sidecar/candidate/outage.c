#include "candidate/outage.h"

#include "base/clock.h"
#include "base/minmax.h"

#include <ctype.h>

constexpr int64_t INTERVAL_MIN_NS = NS_PER_S;
constexpr int64_t INTERVAL_MAX_NS = 60 * NS_PER_S;

/* Skips digits, because a text may have a time or a count that differs in each reply. */
static uint32_t hash_problem(const char *problem) {
    uint32_t hash = 0;
    for (const char *at = problem; *at != '\0'; at++) {
        if (!isdigit((unsigned char)*at)) {
            hash = hash * 131 + (unsigned char)*at;
        }
    }
    return hash;
}

static bool is_logged(const struct outage *outage, uint32_t hash) {
    for (unsigned i = 0; i < outage->problem_count && i < OUTAGE_PROBLEMS_MAX; i++) {
        if (outage->problems[i] == hash) {
            return true;
        }
    }
    return false;
}

bool outage_should_log(struct outage *outage, const char *problem, int64_t now_ns,
                       uint64_t *suppressed) {
    bool good = problem[0] == '\0';
    /* One good reply doesn't end an outage: a store may answer each read and refuse each write. */
    if (good && outage->last_was_good) {
        outage->problem_count = 0;
    }
    outage->last_was_good = good;
    if (good) {
        return false;
    }
    uint32_t hash = hash_problem(problem);
    bool repeated = is_logged(outage, hash);
    int64_t wait_ns = INTERVAL_MIN_NS;
    if (repeated) {
        wait_ns = outage->interval_ns;
    }
    if (outage->logged_ns != 0 && now_ns < outage->logged_ns + wait_ns) {
        outage->suppressed++;
        return false;
    }
    if (!repeated) {
        outage->problems[outage->problem_count++ % OUTAGE_PROBLEMS_MAX] = hash;
    }
    outage->logged_ns = now_ns;
    outage->interval_ns = min_i64(2 * wait_ns, INTERVAL_MAX_NS);
    *suppressed = outage->suppressed;
    outage->suppressed = 0;
    return true;
}
