#include "store/kv/lock_turns.h"

#include "base/clock.h"
#include "store/kv/locks.h"

constexpr int64_t IDLE_NS = LOCK_LEASE_MAX_MS * NS_PER_MS;
constexpr int64_t PAUSE_NS = NS_PER_S;
constexpr int64_t REFUSED_PAUSE_NS = 30 * NS_PER_S;

static void report(const struct kv_turns *turns, const char *name) {
    const struct store_setup *setup = turns->locks->setup;
    if (setup->on_lock_turn != nullptr) {
        setup->on_lock_turn(setup->context, name != nullptr ? turns->session : 0, name);
    }
}

void kv_turns_stop(struct kv_turns *turns) {
    if (turns->watch.stream != nullptr) {
        turns->locks->ops->cancel(turns->watch.stream);
        turns->watch.stream = nullptr;
    }
    kv_items_finish(&turns->ours);
    if (turns->listening) {
        turns->listening = false;
        report(turns, nullptr);
    }
}

static void on_ended(struct kv_watch *watch, bool refused) {
    struct kv_turns *turns = (struct kv_turns *)watch;
    if (refused) {
        turns->not_before_ns = clock_now().boot_ns + REFUSED_PAUSE_NS;
    }
    kv_turns_stop(turns);
}

static void on_idle(struct timer *timer) {
    kv_turns_stop(timer->context);
}

void kv_turns_await(struct kv_turns *turns, uint64_t session, const char *version) {
    int64_t now_ns = clock_now().boot_ns;
    turns->session = session;
    timer_start(&turns->idle, now_ns + IDLE_NS);
    if (turns->watch.stream != nullptr || now_ns < turns->not_before_ns) {
        return;
    }
    turns->watch.version_in_doubt = !turns->watch.version_in_doubt;
    turns->not_before_ns = now_ns + PAUSE_NS;
    turns->watch.stream =
        turns->locks->ops->watch(&turns->watch, turns->watch.version_in_doubt ? version : "");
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
    struct kv_turns *turns = (struct kv_turns *)watch;
    struct lock_table table = {.epoch = 0};
    struct kv_items ours = {{nullptr}};
    turns->watch.version_in_doubt = false;
    if (!turns->listening) {
        turns->listening = true;
        report(turns, nullptr);
    }
    kv_view_load_locks(view, SIZE_MAX, &table);
    LIST_EACH (entry, &table.entries, lock_entry, link) {
        json_t *value = kv_item(&view->items, ITEM_LOCK, entry->name);
        if (lock_entry_is_turn_of(entry, turns->session)) {
            kv_items_put(&ours, ITEM_LOCK, entry->name, json_incref(value));
            if (!json_equal(value, kv_item(&turns->ours, ITEM_LOCK, entry->name))) {
                guess_lock(turns->locks, entry->name, value);
                report(turns, entry->name);
            }
        }
    }
    kv_items_finish(&turns->ours);
    turns->ours = ours;
    lock_table_finish(&table);
    kv_items_finish(&view->items);
}

void kv_turns_init(struct kv_turns *turns, struct kv_locks *locks, struct open_handles *handles) {
    turns->watch = (struct kv_watch){.kv = locks->kv, .saw = on_message, .ended = on_ended};
    turns->locks = locks;
    timer_init(&turns->idle, locks->setup->loop, handles, on_idle, turns);
}

void kv_turns_close(struct kv_turns *turns) {
    timer_close(&turns->idle);
    kv_items_finish(&turns->ours);
}
