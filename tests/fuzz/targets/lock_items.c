/* A table of named locks, in a reply of etcd or in a Lease. A step on whatever it contains must
 * lead to requests that can be sent, and must leave a head that can be read. */
#include "store/etcd/lock_keys.h"
#include "store/kubernetes/lock_annotations.h"

#define ROOT "g/"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_request(json_t *request) {
    assert(request != nullptr);
    json_decref(request);
}

/* A renewal writes the session's beat alone, and a duplicate of it fails. */
static void check_renewal(const struct kv_view *view, const struct kv_renewal *renewal,
                          const struct lock_step *step) {
    struct kv_view after = *view;
    after.items = (struct kv_items){{nullptr}};
    for (enum kv_kind kind = 0; kind < ITEM_KINDS; kind++) {
        assert(json_object_size(renewal->changes.of[kind]) == (kind == ITEM_SESSION ? 1 : 0));
    }
    assert(kv_item(&renewal->expected, ITEM_HEAD, HEAD_TABLE) != nullptr);
    assert(kv_items_match(&view->items, &renewal->expected) && !kv_view_has_beat(view, step));
    kv_items_apply(&after.items, &view->items);
    kv_items_apply(&after.items, &renewal->changes);
    assert(!kv_items_match(&after.items, &renewal->expected) && kv_view_has_beat(&after, step));
    kv_items_finish(&after.items);
}

static void check_step(struct kv_view *view, const struct kv_layout *layout) {
    struct lock_table table = {.epoch = 0};
    bool sound = kv_view_load_head(view, 0, &table);
    struct lock_change change = {.name = "x", .slots = 2, .take = 1, .wait = 1};
    struct lock_step step = {.epoch = table.epoch,
                             .open = true,
                             .removals = {{.session = 2, .beat = 1}},
                             .removal_count = 1,
                             .session = 1,
                             .attempt = 5,
                             .lease_ms = 1000,
                             .changes = &change,
                             .change_count = 1};
    struct kv_plan plan = {.layout = layout,
                           .view = view,
                           .names_read = &view->items,
                           .step = &step,
                           .site = {.server = "", .identity = "a", .now_us = 1000, .new_epoch = 7},
                           .renews = true};
    struct kv_txn txn = {.bid = 0};
    enum kv_next next = kv_plan_step(&plan, &txn);
    assert(sound == (next != KV_NEXT_DAMAGED));
    if (!kv_items_are_empty(&txn.renewal.changes)) {
        assert(step.result.verdict == LOCK_STEP_DONE);
        check_renewal(view, &txn.renewal, &step);
        kv_items_put_text(&txn.claims, ITEM_CLAIM, "x", "00030 0000000000000001");
        check_request(etcd_locks_transaction(ROOT, &txn, view->birth));
    }
    if (next == KV_NEXT_WRITE) {
        assert(txn.bid == 0 || txn.bid > table.token);
        check_request(layout->whole ? kube_locks_patch(&txn, view)
                                    : etcd_locks_transaction(ROOT, &txn, view->birth));
        kv_items_apply(&view->items, &txn.changes);
        assert(kv_view_load_head(view, 0, &table) && table.epoch != 0);
    }
    kv_txn_finish(&txn);
    kv_items_finish(&view->items);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    json_t *json = json_loadb((const char *)data, size, 0, nullptr);
    struct kv_view view = {.birth = ""};
    bool more = false;
    if (kube_locks_parse(json, nullptr, &view)) {
        check_step(&view, &(struct kv_layout){.whole = true});
    } else if (etcd_locks_parse(ROOT, json, &view, &more) > 0) {
        check_step(&view, &(struct kv_layout){.names_max = 3});
    }
    json_decref(json);
    return 0;
}
