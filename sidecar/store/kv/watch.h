#ifndef GAVEL_STORE_KV_WATCH_H
#define GAVEL_STORE_KV_WATCH_H

#include "base/timer.h"
#include "store/kv/items.h"
#include "store/store.h"

/* Watches the named locks while this sidecar waits for one, and reports its turn. */
struct kv_watch {
    struct kv *kv;
    bool listening;

    void *stream; /* from kv_ops.watch; NULL: none */
    struct timer idle;
    uint64_t session;
    int64_t not_before_ns;
    bool version_in_doubt; /* the last stream named a version, and has reported nothing */
    struct kv_items turns; /* the locks of the last message in which it was our turn */
};

/* `watch` is zeroed. */
void kv_watch_init(struct kv_watch *watch, struct kv *kv, struct open_handles *handles);
/* This session waits. Say so again at least once per lease. */
void kv_watch_for(struct kv_watch *watch, uint64_t session, const char *version);
void kv_watch_close(struct kv_watch *watch);

/* A message has shown these locks. Frees the items. */
void kv_watch_saw(struct kv_watch *watch, struct kv_view *view);
/* Cancels the stream, if there is one. The waiters poll until another has begun. */
void kv_watch_stop(struct kv_watch *watch);
/* The stream has ended by itself. `denied`: for lack of rights. */
void kv_watch_ended(struct kv_watch *watch, bool denied);

#endif
