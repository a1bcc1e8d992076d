/* Many more jobs, which are due with the watched one and called before it. They end at once. */
#include "jobs_world.h"

#include <inttypes.h>
#include <stdio.h>

constexpr uint64_t CROWD_BIT = UINT64_C(1) << 62; /* in the number of a connection */

void crowd_call(const struct host *host, int64_t at_ms) {
    for (int i = 0; i < world.crowd && host->jobs != nullptr; i++) {
        char name[32];
        struct job_call call = {.at_ms = at_ms, .period_ms = world.period_ms};
        snprintf(name, sizeof name, i % 2 == 0 ? "crowd-%d" : "Crowd::%d", i);
        snprintf(call.id, sizeof call.id, "%032" PRIu64, ++world.connections);
        jobs_call(host->jobs, 0, name, &call, world.connections | CROWD_BIT);
    }
}

bool crowd_reply(uint64_t connection, struct job_reply reply) {
    if ((connection & CROWD_BIT) == 0) {
        return false;
    }
    if (reply.kind == JOB_REPLY_RUN) {
        (void)jobs_ended(world.hosts[world.current].jobs, connection, 0, false);
    } else if (reply.kind == JOB_REPLY_ERROR) {
        violate("one of %d jobs gets: %s", world.crowd + 1, reply.text);
    }
    return true;
}
