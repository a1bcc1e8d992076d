#include "store/kv/lock_wakeups.h"

#include "base/clock.h"
#include "store/kv/locks.h"

constexpr int64_t IDLE_NS = LOCK_LEASE_MAX_MS * NS_PER_MS;
constexpr int64_t PAUSE_NS = NS_PER_S;
constexpr int64_t REFUSED_PAUSE_NS = 30 * NS_PER_S;

static void report(const struct kv_wakeups *wakeups, const char *name) {
    const struct store_setup *setup = wakeups->locks->setup;
    if (setup->on_lock_turn != nullptr) {
        setup->on_lock_turn(setup->context, name != nullptr ? wakeups->session : 0, name);
    }
}

void kv_wakeups_stop(struct kv_wakeups *wakeups) {
    if (wakeups->watch.stream != nullptr) {
        wakeups->locks->ops->cancel(wakeups->watch.stream);
        wakeups->watch.stream = nullptr;
    }
    kv_items_finish(&wakeups->ours);
    if (wakeups->listening) {
        wakeups->listening = false;
        report(wakeups, nullptr);
    }
}

static void on_ended(struct kv_watch *watch, bool refused) {
    struct kv_wakeups *wakeups = (struct kv_wakeups *)watch;
    if (refused) {
        wakeups->not_before_ns = clock_now().boot_ns + REFUSED_PAUSE_NS;
    }
    kv_wakeups_stop(wakeups);
}

static void on_idle(struct timer *timer) {
    kv_wakeups_stop(timer->context);
}

void kv_wakeups_await(struct kv_wakeups *wakeups, uint64_t session, const char *version) {
    int64_t now_ns = clock_now().boot_ns;
    wakeups->session = session;
    timer_start(&wakeups->idle, now_ns + IDLE_NS);
    if (wakeups->watch.stream != nullptr || now_ns < wakeups->not_before_ns) {
        return;
    }
    wakeups->watch.version_in_doubt = !wakeups->watch.version_in_doubt;
    wakeups->not_before_ns = now_ns + PAUSE_NS;
    wakeups->watch.stream =
        wakeups->locks->ops->watch(&wakeups->watch, wakeups->watch.version_in_doubt ? version : "");
}

/* The next step can then take the lock with its first request. Its write compares the guess. */
static void guess_lock(struct kv_locks *locks, const char *name, json_t *value) {
    if (locks->stepping.step == nullptr) {
        kv_items_put(&locks->stepping.view.items, ITEM_LOCK, name, json_incref(value));
    }
}

/* A turn is reported once, although each message may show all locks. Otherwise a waiter in a closed
 * table would wake itself with each step. */
static void on_message(struct kv_watch *watch, struct kv_view *view) {
    struct kv_wakeups *wakeups = (struct kv_wakeups *)watch;
    struct lock_table table = {.epoch = 0};
    struct kv_items ours = {{nullptr}};
    wakeups->watch.version_in_doubt = false;
    if (!wakeups->listening) {
        wakeups->listening = true;
        report(wakeups, nullptr);
    }
    kv_view_load_locks(view, SIZE_MAX, &table);
    LIST_EACH (entry, &table.entries, struct lock_entry, link) {
        json_t *value = kv_item(&view->items, ITEM_LOCK, entry->name);
        if (lock_entry_is_turn_of(entry, wakeups->session)) {
            kv_items_put(&ours, ITEM_LOCK, entry->name, json_incref(value));
            if (!json_equal(value, kv_item(&wakeups->ours, ITEM_LOCK, entry->name))) {
                guess_lock(wakeups->locks, entry->name, value);
                report(wakeups, entry->name);
            }
        }
    }
    kv_items_finish(&wakeups->ours);
    wakeups->ours = ours;
    lock_table_finish(&table);
    kv_items_finish(&view->items);
}

void kv_wakeups_init(struct kv_wakeups *wakeups, struct kv_locks *locks,
                     struct open_handles *handles) {
    wakeups->watch = (struct kv_watch){.kv = locks->kv, .saw = on_message, .ended = on_ended};
    wakeups->locks = locks;
    timer_init(&wakeups->idle, locks->setup->loop, handles, on_idle, wakeups);
}

void kv_wakeups_close(struct kv_wakeups *wakeups) {
    timer_close(&wakeups->idle);
    kv_items_finish(&wakeups->ours);
}
