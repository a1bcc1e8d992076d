#include "store/local/watch.h"

#include "base/log.h"

#include <assert.h>
#include <errno.h>
#include <stddef.h>
#include <string.h>
#include <sys/inotify.h>
#include <unistd.h>

constexpr int TICK_MS = 100;
constexpr int TICKS_PER_ATTEMPT = 20;
constexpr int READS_MAX = 256; /* in one iteration; enough for the kernel's default queue */

constexpr int FILE_EVENTS = IN_CLOSE_WRITE | IN_ATTRIB;
constexpr int FOLDER_EVENTS = IN_DELETE_SELF | IN_MOVE_SELF;

/* Blocks on the lookup of the folder, so it runs in the thread pool, except at start. */
static void open_watch(struct watch *watch) {
    watch->new_fd = watch->fd;
    watch->new_wd = -1;
    watch->error_number = 0;
    if (watch->new_fd < 0) {
        watch->new_fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    }
    if (watch->new_fd >= 0) {
        watch->new_wd =
            inotify_add_watch(watch->new_fd, watch->folder,
                              FILE_EVENTS | FOLDER_EVENTS | IN_ONLYDIR | IN_DONT_FOLLOW);
    }
    if (watch->new_wd < 0) {
        watch->error_number = errno;
    }
}

static void on_work(uv_work_t *work) {
    open_watch(work->data);
}

static void close_fd(struct watch *watch) {
    if (watch->fd >= 0) {
        close(watch->fd);
    }
}

static void on_readable(uv_poll_t *poll, int status, int events);

static void start_ticker(struct watch *watch) {
    watch->wd = -1;
    watch->ticks = 0;
    timer_start_after(&watch->ticker, TICK_MS * NS_PER_MS);
}

static void log_watch_problem(const struct watch *watch, const char *why) {
    log_event(LOG_WARN, "store-watch", LOG_TEXT("path", watch->folder), LOG_TEXT("text", why),
              LOG_NUMBER("poll_ms", TICK_MS));
}

/* Starts using the result of open_watch(). */
static bool adopt(struct watch *watch) {
    watch->fd = watch->new_fd;
    if (watch->fd < 0 || watch->new_wd < 0) {
        return false;
    }
    if (!watch->poll_open) {
        int status = uv_poll_init(watch->loop, &watch->poll, watch->fd);
        if (status != 0) {
            watch->error_number = -status;
            return false;
        }
        watch->poll.data = watch;
        watch->poll_open = true;
        handles_add(watch->handles);
    }
    watch->wd = watch->new_wd;
    uv_poll_start(&watch->poll, UV_READABLE, on_readable);
    return true;
}

static void on_work_done(uv_work_t *work, int status) {
    struct watch *watch = work->data;
    watch->working = false;
    if (watch->handles->closing) {
        watch->fd = status == 0 ? watch->new_fd : watch->fd;
        close_fd(watch);
    } else if (status == 0 && adopt(watch)) {
        timer_stop(&watch->ticker);
        log_event(LOG_INFO, "store-watch", LOG_TEXT("path", watch->folder),
                  LOG_TEXT("text", "watching the folder again"));
        watch->on_event(watch->context, nullptr, WATCH_MISSED); /* while there was no watch */
    }
    handles_remove(watch->handles);
}

static void on_ticker(struct timer *ticker) {
    struct watch *watch = ticker->context;
    timer_start_after(ticker, TICK_MS * NS_PER_MS);
    if (++watch->ticks % TICKS_PER_ATTEMPT == 0 && !watch->working) {
        watch->working = true;
        handles_add(watch->handles);
        watch->work.data = watch;
        int status = uv_queue_work(watch->loop, &watch->work, on_work, on_work_done);
        assert(status == 0);
    }
    watch->on_event(watch->context, nullptr, WATCH_UNAVAILABLE);
}

/* The path names another folder now, or the watch has failed. */
static void lose_watch(struct watch *watch, const char *why) {
    assert(watch->fd >= 0 && watch->wd >= 0);
    inotify_rm_watch(watch->fd, watch->wd); /* fails if the folder was removed */
    log_watch_problem(watch, why);
    start_ticker(watch);
    watch->on_event(watch->context, nullptr, WATCH_UNAVAILABLE);
}

static void handle_event(struct watch *watch, const struct inotify_event *event) {
    if ((event->mask & IN_Q_OVERFLOW) != 0) {
        watch->on_event(watch->context, nullptr, WATCH_MISSED);
    } else if (event->wd != watch->wd || watch->wd < 0) {
        return; /* from an earlier watch */
    } else if ((event->mask & (FOLDER_EVENTS | IN_IGNORED)) != 0) {
        lose_watch(watch, "the folder was removed or moved");
    } else if (event->len > 0) {
        bool closed = (event->mask & IN_CLOSE_WRITE) != 0;
        watch->on_event(watch->context, event->name, closed ? WATCH_CLOSED : WATCH_TOUCHED);
    }
}

void watch_read(struct watch *watch) {
    alignas(struct inotify_event) char buffer[4096];
    for (int i = 0; i < READS_MAX && watch->wd >= 0; i++) {
        ssize_t length = read(watch->fd, buffer, sizeof buffer);
        if (length < 0 && errno != EAGAIN && errno != EINTR) {
            lose_watch(watch, strerror(errno));
        }
        if (length <= 0) {
            return;
        }
        const struct inotify_event *event;
        for (const char *at = buffer; at < buffer + length; at += sizeof *event + event->len) {
            event = (const struct inotify_event *)(const void *)at;
            handle_event(watch, event);
        }
    }
}

static void on_readable(uv_poll_t *poll, int status, int) {
    struct watch *watch = poll->data;
    if (status < 0 && watch->wd >= 0) {
        lose_watch(watch, uv_strerror(status));
    }
    watch_read(watch);
    if (watch->wd < 0) {
        uv_poll_stop(&watch->poll);
    }
}

void watch_init(struct watch *watch, uv_loop_t *loop, struct open_handles *handles,
                const char *folder,
                void (*on_event)(void *context, const char *file, enum watch_event event),
                void *context) {
    memset(watch, 0, sizeof *watch);
    watch->loop = loop;
    watch->handles = handles;
    watch->folder = folder;
    watch->on_event = on_event;
    watch->context = context;
    watch->fd = watch->wd = -1;
    timer_init(&watch->ticker, loop, handles, on_ticker, watch);
    open_watch(watch);
    if (!adopt(watch)) {
        log_watch_problem(watch, uv_strerror(-watch->error_number));
        start_ticker(watch);
    }
}

static void on_poll_closed(uv_handle_t *handle) {
    struct watch *watch = handle->data;
    handles_remove(watch->handles);
}

void watch_close(struct watch *watch) {
    if (watch->poll_open) {
        uv_close((uv_handle_t *)&watch->poll, on_poll_closed);
    }
    timer_close(&watch->ticker);
    if (watch->working) {
        uv_cancel((uv_req_t *)&watch->work); /* on_work_done() closes the descriptor */
    } else {
        close_fd(watch);
    }
}
