#include "publish/waiters.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/minmax.h"

#include <assert.h>
#include <stdlib.h>

/* Waiters resumed per loop iteration, at some 30 us each. A change that many are waiting for must
 * not delay other requests. */
constexpr int RESUME_BATCH = 32;

struct waiter {
    struct http_hold hold; /* must be first: on_wait_ended() casts it back */
    struct waiters *all;
    struct list_link link;
    bool listed; /* still waiting */
    struct wait wait;
    uint64_t index;
    int64_t until_ns; /* CLOCK_BOOTTIME */
};

static void remove_waiter(struct waiter *waiter) {
    if (!waiter->listed) {
        return;
    }
    list_remove(&waiter->all->list, &waiter->link);
    waiter->listed = false;
}

static void on_wait_ended(struct http_hold *hold) {
    struct waiter *waiter = (struct waiter *)hold;
    struct waiters *waiters = waiter->all;
    remove_waiter(waiter);
    assert(waiters->counters->waiters > 0);
    waiters->counters->waiters--;
    if (waiter->wait.asks) {
        waiters->board->long_polls--;
        board_asked(waiters->board);
    }
    free(waiter);
}

static void wake_by(struct waiters *waiters, int64_t moment_ns) {
    if (moment_ns < waiters->timer.due_ns) {
        timer_start(&waiters->timer, moment_ns);
    }
}

static bool has_news(const struct waiter *waiter) {
    const struct board_entry *entry = waiter->wait.entry;
    return waiter->wait.sleeps ? board_leads_anew(entry) : waiter->index != entry->view.index;
}

static void on_timer(struct timer *timer) {
    struct waiters *waiters = timer->context;
    int64_t now_ns = clock_now().boot_ns;
    int64_t next_ns = NEVER_NS;
    int resumed = 0;
    LIST_EACH (one, &waiters->list, struct waiter, link) {
        if (!has_news(one) && now_ns < one->until_ns) {
            next_ns = min_i64(next_ns, one->until_ns);
        } else if (resumed++ < RESUME_BATCH) {
            remove_waiter(one);
            http_server_resume(waiters->server, &one->hold);
        } else {
            /* Not at once: libuv would run the timer again in this loop iteration. */
            next_ns = clock_now().boot_ns + NS_PER_MS;
            break;
        }
    }
    timer_start(timer, next_ns);
}

static void on_board_changed(struct board_observer *observer, struct board_entry *) {
    struct waiters *waiters =
        (struct waiters *)((char *)observer - offsetof(struct waiters, observer));
    if (!list_is_empty(&waiters->list)) {
        wake_by(waiters, 0); /* reply later: we are inside board_publish() */
    }
}

void waiters_init(struct waiters *waiters, uv_loop_t *loop, struct open_handles *handles,
                  struct http_server *server, struct board *board, struct counters *counters) {
    *waiters = (struct waiters){.board = board,
                                .counters = counters,
                                .server = server,
                                .observer = {.changed = on_board_changed}};
    timer_init(&waiters->timer, loop, handles, on_timer, waiters);
    board_observe(board, &waiters->observer);
}

bool waiters_hold(struct waiters *waiters, struct wait wait, struct http_reply *reply) {
    assert(wait.length_ns > 0);
    if (!http_server_can_hold(waiters->server)) {
        return false;
    }
    struct waiter *waiter = memory_zeroed(1, sizeof *waiter);
    *waiter = (struct waiter){.hold = {.ended = on_wait_ended},
                              .all = waiters,
                              .listed = true,
                              .wait = wait,
                              .index = wait.entry->view.index,
                              .until_ns = clock_now().boot_ns + wait.length_ns};
    list_append(&waiters->list, &waiter->link);
    waiters->counters->waiters++;
    if (wait.asks) {
        waiters->board->long_polls++;
        board_asked(waiters->board);
    }
    reply->hold = &waiter->hold;
    wake_by(waiters, waiter->until_ns);
    return true;
}

void waiters_close(struct waiters *waiters) {
    board_unobserve(&waiters->observer);
    timer_close(&waiters->timer);
}
