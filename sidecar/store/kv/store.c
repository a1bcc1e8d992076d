/* store_ops on top of kv_ops: hands each call to the part for its kind. */
#include "base/memory.h"
#include "store/kv/elections.h"
#include "store/kv/locks.h"
#include "store/kv/records.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void start(struct store *store, struct store_call *call) {
    struct kv *kv = (struct kv *)store;
    if (call->kind == CALL_LEASE) {
        kv_elections_start(kv->elections, call);
    } else if (call->kind == CALL_LOCKS) {
        kv->steps[call->step->listing] = call;
        kv_locks_submit(kv->locks, call->step);
    } else if (kv->ops->start_batch != nullptr) {
        kv->ops->start_batch(kv, call);
    } else {
        kv_records_start(kv, call);
    }
}

static void finish_step(struct kv *kv, struct lock_step *step, struct store_event *event) {
    (void)store_complete(kv->steps[step->listing], event);
}

void kv_set_server(struct kv *kv, const char *server) {
    if (strcmp(kv->server, server) != 0) {
        snprintf(kv->server, sizeof kv->server, "%s", server);
        kv_elections_forget(kv->elections);
    }
}

void kv_connected(struct kv *kv, const char *address, const char *version) {
    struct store_status *status = kv->base.setup.status;
    char text[sizeof status->version] = "";
    if (version[0] != '\0') {
        snprintf(text, sizeof text, "%s %s", kv->base.type->kind, version);
    }
    store_status_connected(status, text, &LOG_TEXT("address", address), 1);
}

void kv_init(struct kv *kv, const struct store_type *type, const struct kv_ops *ops,
             const struct store_setup *setup) {
    store_init(&kv->base, type, setup);
    kv->ops = ops;
    kv->elections = kv_elections_create(kv);
    kv->locks = memory_zeroed(1, sizeof *kv->locks);
    kv->locks->kv = kv;
    kv->locks->done = finish_step;
    kv_locks_init(kv->locks, ops, &kv->base.setup, &kv->base.handles, kv->server);
}

static bool reload(struct store *store, const struct store_access *access, struct error *error) {
    return ((struct kv *)store)->ops->reload(store, access, error);
}

static void lock_space(const struct store *store, size_t election, char *text, size_t size) {
    ((const struct kv *)store)->ops->lock_space(store, election, text, size);
}

static void close_store(struct store *store) {
    struct kv *kv = (struct kv *)store;
    kv_locks_close(kv->locks);
    kv->ops->close(store);
    kv_elections_close(kv->elections);
}

static void free_store(struct store *store) {
    struct kv *kv = (struct kv *)store;
    kv_elections_free(kv->elections);
    kv_records_finish(kv);
    kv_locks_finish(kv->locks);
    free(kv->locks);
    kv->ops->free(store);
}

const struct store_ops kv_store_ops = {.start = start,
                                       .reload = reload,
                                       .lock_space = lock_space,
                                       .close = close_store,
                                       .free = free_store};
