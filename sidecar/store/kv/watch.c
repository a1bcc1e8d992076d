#include "store/kv/watch.h"

#include "base/clock.h"
#include "store/kv/kv.h"

#define IDLE_NS (LOCK_LEASE_MAX_MS * NS_PER_MS)
#define PAUSE_NS NS_PER_S
#define REFUSED_PAUSE_NS (30 * NS_PER_S)

static void report(const struct kv_watch *watch, const char *name) {
    const struct store_setup *setup = watch->kv->setup;
    if (setup->on_lock_turn != NULL) {
        setup->on_lock_turn(setup->context, name != NULL ? watch->session : 0, name);
    }
}

void kv_watch_stop(struct kv_watch *watch) {
    if (watch->stream != NULL) {
        watch->kv->ops->cancel(watch->stream);
        watch->stream = NULL;
    }
    kv_items_finish(&watch->turns);
    if (watch->listening) {
        watch->listening = false;
        report(watch, NULL);
    }
}

void kv_watch_ended(struct kv_watch *watch, bool denied) {
    watch->stream = NULL;
    if (denied) {
        watch->not_before_ns = clock_now().boot_ns + REFUSED_PAUSE_NS;
    }
    kv_watch_stop(watch);
}

static void on_idle(struct timer *timer) {
    kv_watch_stop(timer->context);
}

void kv_watch_for(struct kv_watch *watch, uint64_t session, const char *version) {
    int64_t now_ns = clock_now().boot_ns;
    watch->session = session;
    timer_start(&watch->idle, now_ns + IDLE_NS);
    if (watch->stream != NULL || now_ns < watch->not_before_ns) {
        return;
    }
    /* As for elections, try with and without a version in turn. */
    watch->version_in_doubt = !watch->version_in_doubt;
    watch->not_before_ns = now_ns + PAUSE_NS;
    watch->stream = watch->kv->ops->watch(watch, watch->version_in_doubt ? version : "");
}

/* The next step can then take the lock with its first request. Its write compares the guess. */
static void guess_lock(struct kv *kv, const char *name, json_t *value) {
    if (kv->stepping.step == NULL) {
        kv_items_put(&kv->stepping.view.items, ITEM_LOCK, name, json_incref(value));
    }
}

/* A turn is reported once, although each message may show all locks. Otherwise a waiter in a closed
 * table would wake itself with each step. */
void kv_watch_saw(struct kv_watch *watch, struct kv_view *view) {
    struct lock_table table = {.epoch = 0};
    struct kv_items turns = {{NULL}};
    watch->version_in_doubt = false;
    if (!watch->listening) {
        watch->listening = true;
        report(watch, NULL);
    }
    kv_view_load_locks(view, SIZE_MAX, &table);
    LIST_EACH (entry, &table.entries, lock_entry, link) {
        json_t *value = kv_item(&view->items, ITEM_LOCK, entry->name);
        if (lock_entry_is_turn_of(entry, watch->session)) {
            kv_items_put(&turns, ITEM_LOCK, entry->name, json_incref(value));
            if (!json_equal(value, kv_item(&watch->turns, ITEM_LOCK, entry->name))) {
                guess_lock(watch->kv, entry->name, value);
                report(watch, entry->name);
            }
        }
    }
    kv_items_finish(&watch->turns);
    watch->turns = turns;
    lock_table_finish(&table);
    kv_items_finish(&view->items);
}

void kv_watch_init(struct kv_watch *watch, struct kv *kv, struct open_handles *handles) {
    watch->kv = kv;
    timer_init(&watch->idle, kv->setup->loop, handles, on_idle, watch);
}

void kv_watch_close(struct kv_watch *watch) {
    timer_close(&watch->idle);
    kv_items_finish(&watch->turns);
}
