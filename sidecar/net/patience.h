#ifndef GAVEL_NET_PATIENCE_H
#define GAVEL_NET_PATIENCE_H

#include <stdint.h>

/* How long to wait for a reply before a request is sent again. A server that was just slow gets
 * more time, because copies would only add to its load. Pure, for the simulator. Starts zeroed. */
struct patience {
    int64_t took_ns, replied_ns; /* of the last reply */
};

static inline void patience_replied(struct patience *patience, int64_t sent_ns, int64_t now_ns) {
    *patience = (struct patience){.took_ns = now_ns - sent_ns, .replied_ns = now_ns};
}

/* At least `min_ns`. The slower a reply was, the longer it counts. */
static inline int64_t patience_ns(const struct patience *patience, int64_t min_ns, int64_t now_ns) {
    bool recent = now_ns - patience->replied_ns < 4 * patience->took_ns;
    return recent && 2 * patience->took_ns > min_ns ? 2 * patience->took_ns : min_ns;
}

/* When to repeat a request that is sent now. An urgent one keeps half its time for that. */
static inline int64_t patience_ends_ns(const struct patience *patience, int64_t min_ns, bool urgent,
                                       int64_t now_ns, int64_t deadline_ns) {
    int64_t wait_ns = patience_ns(patience, min_ns, now_ns);
    /* A handover queues several requests at a busy server, and each copy also needs a handshake. */
    int64_t queue_ns = 2 * patience->took_ns < min_ns ? 8 * patience->took_ns : 4 * min_ns;
    if (now_ns - patience->replied_ns < 12 * min_ns && queue_ns > wait_ns) {
        wait_ns = queue_ns;
    }
    if (urgent && wait_ns > (deadline_ns - now_ns) / 2) {
        wait_ns = (deadline_ns - now_ns) / 2;
    }
    return now_ns + (wait_ns > min_ns ? wait_ns : min_ns);
}

#endif
