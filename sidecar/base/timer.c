#include "base/timer.h"

#include "base/clock.h"

constexpr int64_t STALL_NS = 20 * NS_PER_MS;

static void on_timer(uv_timer_t *handle);

static void start_handle(struct timer *timer, int64_t delay_ns) {
    /* Rounded up, because an early wake-up would only start the timer again. */
    uint64_t delay_ms = delay_ns > 0 ? (uint64_t)((delay_ns + NS_PER_MS - 1) / NS_PER_MS) : 0;
    uv_update_time(timer->handle.loop); /* libuv counts from the cached time */
    int status = uv_timer_start(&timer->handle, on_timer, delay_ms, 0);
    assert(status == 0); /* without timers, nobody would renew or step down */
}

static void on_timer(uv_timer_t *handle) {
    struct timer *timer = handle->data;
    timer->late_ns = clock_now().boot_ns - timer->due_ns;
    bool recheck = timer->input_first && !timer->rechecking && timer_fired_after_stall(timer);
    if (timer->late_ns < 0 || recheck) {
        timer->rechecking = recheck;
        start_handle(timer, recheck ? NS_PER_MS : -timer->late_ns);
        return;
    }
    timer->rechecking = false;
    timer->due_ns = NEVER_NS;
    timer->fired(timer);
}

void timer_init(struct timer *timer, uv_loop_t *loop, struct open_handles *handles,
                void (*fired)(struct timer *timer), void *context) {
    *timer =
        (struct timer){.due_ns = NEVER_NS, .context = context, .fired = fired, .handles = handles};
    uv_timer_init(loop, &timer->handle); /* cannot fail */
    timer->handle.data = timer;
    if (handles != nullptr) {
        handles_add(handles);
    }
}

void timer_start(struct timer *timer, int64_t due_ns) {
    if (due_ns == NEVER_NS || uv_is_closing((uv_handle_t *)&timer->handle)) {
        timer_stop(timer);
        return;
    }
    int64_t left_ns = due_ns - clock_now().boot_ns;
    timer->due_ns = due_ns;
    if (timer->rechecking && left_ns <= 0) {
        return; /* it already fires after the loop has read its input */
    }
    timer->rechecking = false;
    start_handle(timer, left_ns);
}

void timer_start_after(struct timer *timer, int64_t delay_ns) {
    timer_start(timer, clock_now().boot_ns + delay_ns);
}

void timer_stop(struct timer *timer) {
    timer->due_ns = NEVER_NS;
    timer->rechecking = false;
    uv_timer_stop(&timer->handle);
}

bool timer_fired_after_stall(const struct timer *timer) {
    return timer->late_ns >= STALL_NS;
}

static void on_closed(uv_handle_t *handle) {
    struct timer *timer = handle->data;
    if (timer->handles != nullptr) {
        handles_remove(timer->handles);
    }
}

void timer_close(struct timer *timer) {
    uv_close((uv_handle_t *)&timer->handle, on_closed);
}
