#include "store/kubernetes/named_locks.h"

#include "base/clock.h"
#include "store/kubernetes/lock_notes.h"

#include <string.h>

static struct kube_locks *locks_of(const struct cas_run *run) {
    return (struct kube_locks *)run->locks;
}

/* --- Replies ---------------------------------------------------------------------------------- */

static void fail(struct cas_run *run, const struct rest_reply *reply) {
    struct rest_reply failure = *reply;
    if (reply->status == 403) {
        error_set(&failure.problem,
                  "named locks need a Role with get, patch and watch on the Lease " KUBE_LOCKS_LEASE
                  ", and create on leases; %.300s",
                  reply->problem.text);
    }
    cas_run_failed(run, &failure);
}

/* An election may have this name. Its renewals would lose against the writers of a table, so
 * whichever comes first keeps the Lease. */
static bool belongs_to_election(const struct cas_run *run, const json_t *lease) {
    const struct store_setup *setup = &run->locks->store->setup;
    if (json_object_get(kube_lease_annotations(lease), KUBE_LOCKS_NOTE) != NULL) {
        return false;
    }
    for (size_t i = 0; i < setup->election_count; i++) {
        if (strcmp(setup->elections[i], KUBE_LOCKS_LEASE) == 0) {
            return true;
        }
    }
    return json_object_get(json_object_get(lease, "spec"), "renewTime") != NULL;
}

static void report(struct cas_run *run, const struct rest_reply *reply, bool written) {
    struct cas_answer answer = {.written = written, .refusal = locks_of(run)->refusal.text};
    bool absent = !written && leases_not_found(reply);
    if (!absent && rest_failed(reply)) {
        fail(run, reply);
        return;
    }
    if (belongs_to_election(run, reply->json)) {
        fail(run, &(struct rest_reply){
                      .problem = {"named locks need the Lease " KUBE_LOCKS_LEASE ", which an "
                                  "election uses; rename the election, and delete the Lease"},
                      .refused = true,
                      .denied = true});
    } else if (absent || kube_locks_parse(reply->json, &run->exchange.reads, &answer.found)) {
        cas_run_answered(run, &answer);
    } else {
        fail(run, reply);
    }
}

/* --- Requests --------------------------------------------------------------------------------- */

static void on_read(void *run, const struct rest_reply *reply) {
    report(run, reply, false);
}

static void on_fallback(void *context, const struct rest_reply *reply);

/* Each reply to a patch has the whole Lease, so that saves the read. */
static void fall_back(struct cas_run *run) {
    const struct leases *leases = locks_of(run)->leases;
    const struct cas_exchange *exchange = &run->exchange;
    if (cas_items_are_empty(&exchange->claims) && cas_items_are_empty(&exchange->renewal.changes)) {
        leases_get(leases, KUBE_LOCKS_LEASE, cas_run_request(run, on_read));
    } else {
        locks_of(run)->fallback_sent = clock_now();
        leases_patch(leases, KUBE_LOCKS_LEASE, kube_locks_fallback(exchange, run->view.birth),
                     cas_run_request(run, on_fallback));
    }
}

static void on_fallback(void *context, const struct rest_reply *reply) {
    struct cas_run *run = context;
    struct cas_exchange *exchange = &run->exchange;
    if (leases_patch_refused(reply)) {
        /* The server doesn't say which test failed. It was probably a claim's. */
        cas_items_finish(cas_items_are_empty(&exchange->claims) ? &exchange->renewal.changes
                                                                : &exchange->claims);
        fall_back(run);
        return;
    }
    if (!rest_failed(reply) && !cas_items_are_empty(&exchange->renewal.changes)) {
        cas_run_renewed(run, locks_of(run)->fallback_sent);
    }
    report(run, reply, false);
}

static void on_written(void *context, const struct rest_reply *reply) {
    struct cas_run *run = context;
    if (!leases_patch_refused(reply)) {
        report(run, reply, true);
        return;
    }
    locks_of(run)->refusal = reply->problem;
    fall_back(run);
}

static void exchange(struct cas_run *run) {
    const struct leases *leases = locks_of(run)->leases;
    if (cas_items_are_empty(&run->exchange.expected)) {
        fall_back(run);
    } else if (cas_item(&run->exchange.expected, ITEM_HEAD, HEAD_TABLE) == NULL) {
        leases_write(leases, KUBE_LOCKS_LEASE, run->view.version,
                     kube_locks_creation(&run->exchange), cas_run_request(run, on_written));
    } else {
        leases_patch(leases, KUBE_LOCKS_LEASE, kube_locks_patch(&run->exchange, run->view.birth),
                     cas_run_request(run, on_written));
    }
}

/* --- The watch -------------------------------------------------------------------------------- */

static void on_watch_message(void *watch, const json_t *json) {
    const char *type = rest_text(json, "type");
    struct cas_view view = {.birth = ""};
    if (strcmp(type, "BOOKMARK") == 0) {
        return;
    }
    if (strcmp(type, "DELETED") != 0 &&
        kube_locks_parse(json_object_get(json, "object"), NULL, &view)) {
        cas_watch_saw(watch, &view);
    } else {
        cas_watch_stop(watch);
    }
}

static struct rest_call *start_watch(struct cas_watch *watch, const char *version,
                                     struct rest_request *request) {
    const struct kube_locks *locks = watch->context;
    request->message = on_watch_message;
    return leases_watch(locks->leases, KUBE_LOCKS_LEASE, version, *request);
}

static const struct cas_locks_backend backend = {
    .layout = {.whole = true, .items_max = KUBE_LOCK_ITEMS_MAX},
    .exchange = exchange,
    .watch = start_watch,
    .damaged = "the Lease " KUBE_LOCKS_LEASE " has annotations that gavel did not write; delete "
               "the Lease",
};

void kube_locks_init(struct kube_locks *locks, struct cas_store *store,
                     const struct leases *leases) {
    locks->leases = leases;
    cas_locks_init(&locks->cas, store, &backend);
}
