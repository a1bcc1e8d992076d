#include "store/redis/connection/server_clock.h"

#include <stdio.h>
#include <string.h>

/* Measures only over at least a margin, because replies may arrive in quick succession. */
static void check_pace(struct redis_server_clock *clock, const struct clock_sample *sample,
                       bool same, int64_t margin_ns) {
    int64_t passed_ns = sample->sent_ns - clock->mark_ns; /* the minimum */
    if (same && passed_ns < margin_ns) {
        return;
    }
    int64_t advanced_ns = (sample->server_now_us - clock->mark_us) * NS_PER_US;
    clock->stopped = same && advanced_ns >= 0 && advanced_ns < passed_ns / 4;
    clock->mark_us = sample->server_now_us;
    clock->mark_ns = sample->arrived_ns;
}

int64_t redis_server_clock_measure(struct redis_server_clock *clock,
                                   const struct clock_sample *sample, int64_t margin_ns) {
    int64_t step_ns = 0;
    /* The server read its clock between the send and the arrival. */
    int64_t low_ns = sample->server_now_us * NS_PER_US - sample->arrived_ns;
    int64_t high_ns = sample->server_now_us * NS_PER_US - sample->sent_ns;

    bool same = clock->known && strncmp(clock->server, sample->server, sizeof clock->server) == 0;
    check_pace(clock, sample, same, margin_ns);
    if (same) {
        if (low_ns > clock->high_ns + margin_ns) {
            step_ns = low_ns - clock->high_ns;
        } else if (high_ns < clock->low_ns - margin_ns) {
            step_ns = high_ns - clock->low_ns;
        }
    }
    clock->known = sample->server[0] != '\0';
    snprintf(clock->server, sizeof clock->server, "%s", sample->server);
    clock->low_ns = low_ns;
    clock->high_ns = high_ns;
    return step_ns;
}
