#ifndef GAVEL_BASE_TIMER_H
#define GAVEL_BASE_TIMER_H

#include "base/handles.h"
#include "election/instant.h"

#include <uv.h>

/*
 * A timer that fires once, at a deadline on CLOCK_BOOTTIME, and never before it. It knows how late
 * it is. After a suspend it is late by up to the time that took, because libuv's clock stops. Owned
 * by the caller. Loop thread only.
 */
struct timer {
    int64_t due_ns;  /* BOOTTIME; NEVER_NS: not running */
    int64_t late_ns; /* set before `fired` is called */
    /* Set this if the timer limits the wait for some input. When the loop was blocked, the input
     * may have arrived in time but still be unread, so the loop then reads it before `fired`. */
    bool input_first;
    bool rechecking; /* private, like `fired` and below */
    void *context;
    void (*fired)(struct timer *timer);
    struct open_handles *handles;
    uv_timer_t handle;
};

/* Counts the timer in `handles` until it is closed. NULL: its memory outlives the loop. */
void timer_init(struct timer *timer, uv_loop_t *loop, struct open_handles *handles,
                void (*fired)(struct timer *timer), void *context);

/* Sets the deadline, or replaces it. One in the past fires soon, and NEVER_NS stops the timer. */
void timer_start(struct timer *timer, int64_t due_ns);
void timer_start_after(struct timer *timer, int64_t delay_ns);
void timer_stop(struct timer *timer);
/* For `fired`: whether the timer is so late that the loop was blocked, or the process frozen. */
[[nodiscard]] bool timer_fired_after_stall(const struct timer *timer);
/* After this, starting it has no effect. */
void timer_close(struct timer *timer);

#endif
