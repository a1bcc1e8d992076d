#include "base/clock_watch.h"

#include <assert.h>
#include <errno.h>
#include <stdint.h>
#include <sys/timerfd.h>
#include <unistd.h>

constexpr time_t FAR_FUTURE_S = sizeof(time_t) > 4 ? INT64_MAX : INT32_MAX;

/* The timer never expires. The kernel cancels it when the clock is set, which makes it readable.
 * Setting it again resets that, and reports the cancellation as an error. */
static bool arm(int fd) {
    const struct itimerspec never = {.it_value = {.tv_sec = FAR_FUTURE_S}};
    return timerfd_settime(fd, TFD_TIMER_ABSTIME | TFD_TIMER_CANCEL_ON_SET, &never, nullptr) == 0 ||
           errno == ECANCELED;
}

static void on_readable(uv_poll_t *poll, int status, int) {
    struct clock_watch *watch = poll->data;
    if (status < 0 || !arm(watch->fd)) {
        clock_watch_close(watch);
    }
    watch->changed(watch->context);
}

void clock_watch_start(struct clock_watch *watch, uv_loop_t *loop, void (*changed)(void *context),
                       void *context) {
    assert(!watch->active);
    int fd = timerfd_create(CLOCK_REALTIME, TFD_NONBLOCK | TFD_CLOEXEC);
    if (fd < 0) {
        return;
    }
    *watch = (struct clock_watch){.fd = fd, .changed = changed, .context = context};
    if (!arm(fd) || uv_poll_init(loop, &watch->poll, fd) != 0) {
        close(fd);
        return;
    }
    watch->active = true;
    watch->poll.data = watch;
    uv_poll_start(&watch->poll, UV_READABLE, on_readable);
}

void clock_watch_close(struct clock_watch *watch) {
    if (watch->active) {
        watch->active = false;
        uv_close((uv_handle_t *)&watch->poll, nullptr);
        close(watch->fd);
    }
}
