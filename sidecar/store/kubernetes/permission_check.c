#include "store/kubernetes/permission_check.h"

#include "store/kubernetes/named_locks.h"
#include "store/kubernetes/small_record.h"

#include <stdio.h>

/* `failure` is NULL for a success. */
static void finish(const struct kube_permission_check *trial, const struct rest_reply *failure) {
    struct store_event event = kube_batch_reply(trial->call, failure);
    if (failure == nullptr && trial->missing) {
        snprintf(event.text, sizeof event.text, "it would create the Lease %s", trial->name);
    }
    (void)store_complete(trial->call, &event);
}

/* A conflict shows that the write was permitted. */
static bool is_permitted(const struct rest_reply *reply) {
    return !rest_failed(reply) || leases_conflict(reply) || leases_not_found(reply);
}

static void write_lease(struct kube_permission_check *trial, const char *version,
                        void (*done)(void *context, const struct rest_reply *reply)) {
    leases_write(&trial->leases, trial->name, version, json_pack("{s{}}", "metadata"),
                 kube_batch_request(trial->call, done, trial));
}

static void on_created(void *trial, const struct rest_reply *reply) {
    finish(trial, is_permitted(reply) ? nullptr : reply);
}

static void on_patched(void *context, const struct rest_reply *reply) {
    struct kube_permission_check *trial = context;
    if (is_permitted(reply) && trial->missing) {
        write_lease(trial, "", on_created);
    } else {
        finish(trial, is_permitted(reply) ? nullptr : reply);
    }
}

static void on_read(void *context, const struct rest_reply *reply) {
    struct kube_permission_check *trial = context;
    trial->missing = leases_not_found(reply);
    if (rest_failed(reply) && !trial->missing) {
        finish(trial, reply);
    } else {
        write_lease(trial, "1", on_patched);
    }
}

void kube_permission_check_start(struct kube_permission_check *trial, const struct leases *leases,
                                 struct store_call *call) {
    const struct store_batch *batch = call->batch;
    *trial = (struct kube_permission_check){.leases = *leases, .call = call};
    trial->leases.dry_run = true;
    snprintf(trial->name, sizeof trial->name, "%s%s",
             batch->trial == TRIAL_RECORDS ? KUBE_RECORDS_PREFIX : "",
             batch->trial == TRIAL_LOCKS ? KUBE_LOCKS_LEASE
                                         : call->store->setup.elections[batch->election]);
    leases_get(&trial->leases, trial->name, kube_batch_request(call, on_read, trial));
}
