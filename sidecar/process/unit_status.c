#include "process/unit_status.h"

#include "base/clock.h"
#include "base/text.h"
#include "store/store.h"

#include <assert.h>
#include <inttypes.h>

constexpr int ELECTIONS_SHOWN = 3;
constexpr int64_t DELAY_NS = 50 * NS_PER_MS; /* a burst of changes makes one message */
/* The line is refreshed this often, because a message may be dropped, and the store's URL may
 * change. */
constexpr int64_t REFRESH_NS = 10 * NS_PER_S;
constexpr int MESSAGE_SIZE = 2048; /* systemd ignores messages of more than 4096 bytes */

static void append_election(char *message, const struct board *board,
                            const struct board_entry *entry, const struct answer *answer) {
    const char *holder = board_holder(board, entry, answer);
    text_append(message, MESSAGE_SIZE, "%s: %s", entry->name, election_state_name(answer->state));
    if (answer->leader) {
        text_append(message, MESSAGE_SIZE, ", token %" PRIu64 "; ", answer->token);
    } else if (entry->view.sit_out != SIT_OUT_NONE) {
        text_append(message, MESSAGE_SIZE, ", does not compete (%s); ",
                    sit_out_name(entry->view.sit_out));
    } else if (holder[0] != '\0') {
        text_append(message, MESSAGE_SIZE, " of %s; ", holder);
    } else {
        text_append(message, MESSAGE_SIZE, " (%s); ", election_reason_name(answer->reason));
    }
}

static void append_elections(char *message, const struct board *board) {
    struct instant now = clock_now();
    size_t leading = 0;
    for (size_t i = 0; i < board->count; i++) {
        const struct board_entry *entry = &board->entries[i];
        struct handouts discarded = entry->handouts;
        struct answer answer = view_answer(&entry->view, now, &discarded);
        leading += answer.leader;
        if (i < ELECTIONS_SHOWN) {
            append_election(message, board, entry, &answer);
        }
    }
    if (board->count > ELECTIONS_SHOWN) {
        text_append(message, MESSAGE_SIZE, "leads %zu of %zu elections; ", leading, board->count);
    }
}

static void append_locks(char *message, const struct lock_counters *locks) {
    if (!locks->used) {
        return;
    }
    bool troubled = locks->problem != nullptr && clock_now().boot_ns < locks->fresh_until_ns;
    text_append(message, MESSAGE_SIZE, "locks: %" PRIu64 " held, %" PRIu64 " waiting%s; ",
                locks->held, locks->waiting, troubled ? ", requests fail" : "");
}

static void send_status(struct timer *timer) {
    const struct unit_status *status = timer->context;
    char message[MESSAGE_SIZE] = "STATUS=";
    struct store_url url;
    append_elections(message, status->board);
    append_locks(message, status->board->locks);
    text_append(message, MESSAGE_SIZE, "store %s", store_show_url(status->config->store_url, &url));
    /* A newline would start another assignment, and systemd rejects invalid UTF-8. */
    for (char *at = message; *at != '\0'; at++) {
        if (*at < ' ' || *at > '~') {
            *at = '?';
        }
    }
    notify_send(status->notify, message);
    timer_start_after(timer, REFRESH_NS);
}

static void on_changed(struct board_observer *observer, struct board_entry *) {
    struct unit_status *status =
        (struct unit_status *)((char *)observer - offsetof(struct unit_status, observer));
    int64_t due_ns = clock_now().boot_ns + DELAY_NS;
    if (due_ns < status->timer.due_ns) {
        timer_start(&status->timer, due_ns);
    }
}

void unit_status_start(struct unit_status *status, uv_loop_t *loop, struct notify *notify,
                       struct board *board, const struct config *config) {
    assert(status->notify == nullptr);
    if (notify->fd < 0) {
        return;
    }
    *status = (struct unit_status){
        .observer.changed = on_changed, .notify = notify, .board = board, .config = config};
    timer_init(&status->timer, loop, nullptr, send_status, status);
    board_observe(board, &status->observer);
    send_status(&status->timer);
}

void unit_status_stop(struct unit_status *status) {
    if (status->notify != nullptr) {
        board_unobserve(&status->observer);
        timer_close(&status->timer);
        status->notify = nullptr;
    }
}
