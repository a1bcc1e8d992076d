#ifndef GAVEL_STORE_KV_LOCK_WAKEUPS_H
#define GAVEL_STORE_KV_LOCK_WAKEUPS_H

#include "store/kv/kv.h"

/* Wakes this sidecar when its turn at a named lock has come. For that it watches the locks while it
 * waits for one. If the watch ends, the next step that has to wait starts it again: at most once a
 * second, and 30 s after a refusal. */
struct kv_wakeups {
    struct kv_watch watch; /* the first member */
    struct kv_locks *locks;
    bool listening;

    struct timer idle;
    uint64_t session;
    int64_t not_before_ns;
    struct kv_items ours; /* the locks of the last message in which it was our turn */
};

/* `wakeups` is zeroed. */
void kv_wakeups_init(struct kv_wakeups *wakeups, struct kv_locks *locks,
                     struct open_handles *handles);
/* This session waits. Say so again at least once per lease. */
void kv_wakeups_await(struct kv_wakeups *wakeups, uint64_t session, const char *version);
/* Cancels the stream, if there is one. The waiters poll until another has begun. */
void kv_wakeups_stop(struct kv_wakeups *wakeups);
void kv_wakeups_close(struct kv_wakeups *wakeups);

#endif
