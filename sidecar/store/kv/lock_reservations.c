/*
 * Reservations, by which a distant writer gets its turn at a busy lock. Safety never depends on any
 * of this.
 *
 * Suppose that A is far from the server, while near sidecars keep changing a lock. Nearly every
 * write of A arrives after the lock has changed again, so A succeeds only by luck. From its second
 * conflict on, A therefore reserves the lock: it leaves a "claim" beside it, which makes the writes
 * of others fail. They wait until it has gone, or for the pause that it names, but for half a lease
 * at most. Whoever writes the lock deletes the claim.
 */
#include "store/kv/lock_reservations.h"

#include "base/minmax.h"
#include "base/parse.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

constexpr int64_t CLAIM_AFTER_NS = 10 * NS_PER_MS;
constexpr int CLAIM_DIGITS = 5;
constexpr int CLAIM_MAX_MS = 99999;

static bool is_ours(const struct kv_run *run, const char *claim) {
    return claim != nullptr && strcmp(claim, run->claim) == 0;
}

/* The claim's owner may be dead. And a step that can't renew must keep time for its write. */
static int64_t yield_until_ns(struct kv_run *run, const char *claim, int64_t now_ns) {
    uint64_t pause_ms;
    if (claim == nullptr || is_ours(run, claim) || strlen(claim) < CLAIM_DIGITS ||
        !parse_whole(claim, CLAIM_DIGITS, CLAIM_MAX_MS, &pause_ms)) {
        return 0;
    }
    if (run->yields == nullptr) {
        run->yields = json_object();
    }
    if (json_object_get(run->yields, claim) == nullptr) {
        int64_t pause_ns = min_i64((int64_t)pause_ms * NS_PER_MS, 3 * run->step->patience_ns);
        json_object_set_new_nocheck(run->yields, claim, json_integer(now_ns + pause_ns));
    }
    return min_i64(json_integer_value(json_object_get(run->yields, claim)),
                   kv_can_renew(run->step) ? NEVER_NS
                                           : run->call.deadline_ns - run->step->timeout_ns / 2);
}

int64_t kv_reservations_wait_until_ns(struct kv_run *run, int64_t now_ns) {
    const char *name;
    json_t *claim;
    json_object_foreach(run->txn.expected.of[ITEM_CLAIM], name, claim) {
        int64_t until_ns = yield_until_ns(run, json_string_value(claim), now_ns);
        if (until_ns > now_ns) {
            return until_ns;
        }
    }
    return 0;
}

bool kv_reservations_has_own(const struct kv_run *run) {
    const char *name;
    json_t *claim;
    json_object_foreach(run->view.items.of[ITEM_CLAIM], name, claim) {
        if (is_ours(run, json_string_value(claim))) {
            return true;
        }
    }
    return false;
}

void kv_reservations_withdraw(struct kv_run *run) {
    struct kv_txn *txn = &run->txn;
    const char *name;
    json_t *claim;
    kv_items_finish(&txn->renewal.changes);
    kv_items_put(&txn->expected, ITEM_HEAD, HEAD_TABLE,
                 json_incref(kv_item(&run->view.items, ITEM_HEAD, HEAD_TABLE)));
    json_object_foreach(run->view.items.of[ITEM_CLAIM], name, claim) {
        if (is_ours(run, json_string_value(claim))) {
            kv_items_put(&txn->expected, ITEM_CLAIM, name, json_incref(claim));
            kv_items_put(&txn->changes, ITEM_CLAIM, name, nullptr);
        }
    }
}

/* The longer a step has taken, the stronger its claim. One that stands is not made stronger, or two
 * writers could outbid each other for ever. */
void kv_reservations_add(struct kv_run *run, int64_t now_ns) {
    struct kv_txn *txn = &run->txn;
    int64_t taken_ns = now_ns - run->called_ns;
    bool standing = false;
    const char *name;
    json_t *value;
    json_object_foreach(run->view.items.of[ITEM_CLAIM], name, value) {
        bool ours = is_ours(run, json_string_value(value));
        /* When a session goes, so do claims that it may have left. */
        if (ours || kv_item(&txn->expected, ITEM_CLAIM, name) != nullptr ||
            kv_item(&txn->changes, ITEM_HEAD, HEAD_LEFT) != nullptr) {
            kv_items_put(&txn->changes, ITEM_CLAIM, name, nullptr);
        }
        standing |= ours;
    }
    if (run->conflicts == 0 || taken_ns < CLAIM_AFTER_NS || txn->same_version) {
        return;
    }
    if (!standing) {
        snprintf(run->claim, sizeof run->claim, "%0*d %016" PRIx64, CLAIM_DIGITS,
                 (int)min_i64(3 * taken_ns / NS_PER_MS, CLAIM_MAX_MS), kv_random_id());
    }
    json_object_foreach(txn->expected.of[ITEM_CLAIM], name, value) {
        if (!is_ours(run, json_string_value(value))) {
            kv_items_put_text(&txn->claims, ITEM_CLAIM, name, run->claim);
        }
    }
}
