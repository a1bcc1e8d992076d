#include "store/kubernetes/named_locks.h"

#include "store/kubernetes/lock_annotations.h"

#include <string.h>

/* --- Replies ---------------------------------------------------------------------------------- */

static void fail(struct kv_call *call, const struct rest_reply *reply) {
    struct rest_reply failure = *reply;
    if (reply->status == 403) {
        error_set(&failure.problem,
                  "named locks need a Role with get, patch and watch on the Lease " KUBE_LOCKS_LEASE
                  ", and create on leases; %.300s",
                  reply->problem.text);
    }
    kv_rest_failed(call, &failure);
}

/* An election may have this name. Its renewals would lose against the writers of a table, so
 * whichever comes first keeps the Lease. */
static bool belongs_to_election(const struct kv_call *call, const json_t *lease) {
    const struct store_setup *setup = &call->kv->base.setup;
    if (json_object_get(kube_lease_annotations(lease), KUBE_LOCKS_NOTE) != nullptr) {
        return false;
    }
    for (size_t i = 0; i < setup->election_count; i++) {
        if (strcmp(setup->elections[i], KUBE_LOCKS_LEASE) == 0) {
            return true;
        }
    }
    return json_object_get(json_object_get(lease, "spec"), "renewTime") != nullptr;
}

static void report(struct kv_call *call, const struct rest_reply *reply, bool written) {
    struct kv_answer answer = {.written = written};
    bool absent = !written && leases_not_found(reply);
    if (!absent && rest_failed(reply)) {
        fail(call, reply);
        return;
    }
    if (belongs_to_election(call, reply->json)) {
        fail(call, &(struct rest_reply){
                       .problem = {"named locks need the Lease " KUBE_LOCKS_LEASE ", which an "
                                   "election uses; rename the election, and delete the Lease"},
                       .refused = true,
                       .denied = true});
    } else if (absent || kube_locks_parse(reply->json, &call->txn->reads, &answer.found)) {
        kv_answered(call, &answer);
    } else {
        fail(call, reply);
    }
}

/* --- Requests --------------------------------------------------------------------------------- */

static void on_read(void *call, const struct rest_reply *reply) {
    report(call, reply, false);
}

static void on_written(void *call, const struct rest_reply *reply) {
    if (leases_patch_refused(reply)) {
        kv_refused(call, reply->problem.text);
    } else {
        report(call, reply, true);
    }
}

/* If the oldest attempt gets a conflict, we don't wait for a repeated one, because we need that
 * time to renew. */
static struct rest_request write_request(struct kv_call *call) {
    struct rest_request request = kv_rest_request(call, on_written);
    request.is_conflict = leases_patch_refused;
    return request;
}

void kube_locks_transact(const struct leases *leases, struct kv_call *call) {
    const struct kv_txn *txn = call->txn;
    if (kv_items_are_empty(&txn->expected)) {
        leases_get(leases, KUBE_LOCKS_LEASE, kv_rest_request(call, on_read));
    } else if (json_is_null(json_object_get(txn->expected.of[ITEM_HEAD], HEAD_TABLE))) {
        leases_write(leases, KUBE_LOCKS_LEASE, call->view->version, kube_locks_creation(txn),
                     write_request(call));
    } else {
        leases_patch(leases, KUBE_LOCKS_LEASE, kube_locks_patch(txn, call->view),
                     write_request(call));
    }
}

/* --- The watch -------------------------------------------------------------------------------- */

static void on_watch_message(void *watch, const json_t *json) {
    const char *type = rest_text(json, "type");
    struct kv_view view = {.birth = ""};
    if (strcmp(type, "BOOKMARK") == 0) {
        return;
    }
    if (strcmp(type, "DELETED") != 0 &&
        kube_locks_parse(json_object_get(json, "object"), nullptr, &view)) {
        kv_watch_saw(watch, &view);
    } else {
        kv_rest_watch_failed(watch, nullptr);
    }
}

struct rest_call *kube_locks_watch(const struct leases *leases, struct kv_watch *watch,
                                   const char *version) {
    return leases_watch(leases, KUBE_LOCKS_LEASE, version, kv_rest_watch(watch, on_watch_message));
}
