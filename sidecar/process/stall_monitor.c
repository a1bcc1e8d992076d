#include "process/stall_monitor.h"

#include "base/clock.h"
#include "base/log.h"

#include <assert.h>

constexpr int64_t TICK_NS = NS_PER_S;
/* Our timer leaves a candidate's timer this long to fire first. That is more than the kernel's
 * slack of a timer. */
constexpr int64_t TICK_GRACE_NS = 200 * NS_PER_MS;
constexpr int64_t STEP_TOLERANCE_NS = 50 * NS_PER_MS; /* smaller steps are not reported */

/* Counts each stall once. */
static void record_lag(struct stall_monitor *monitor, int64_t due_ns, int64_t now_ns) {
    int64_t lag_ns = now_ns - due_ns;
    if (lag_ns > monitor->max_lag_ns) {
        monitor->max_lag_ns = lag_ns;
    }
    if (lag_ns <= monitor->setup.margin_ns || due_ns < monitor->stalled_until_ns) {
        return; /* in time, or due during a stall that is already counted */
    }
    monitor->stalled_until_ns = now_ns;
    monitor->setup.counters->loop_stalls++;
    log_event(LOG_WARN, "loop-stall", LOG_NUMBER("lag_ms", lag_ns / NS_PER_MS),
              LOG_NUMBER("margin_ms", monitor->setup.margin_ns / NS_PER_MS));
    /* After a suspend the loop's timers are late by the time it took, so check every lease now. */
    monitor->setup.check_leases(monitor->setup.context);
}

static void check_clock_step(struct stall_monitor *monitor, struct instant now) {
    int64_t gap_ns = now.real_ns - now.boot_ns;
    int64_t step_ns = gap_ns - monitor->clock_gap_ns;
    monitor->clock_gap_ns = gap_ns;
    if (step_ns > STEP_TOLERANCE_NS || step_ns < -STEP_TOLERANCE_NS) {
        monitor->setup.counters->clock_steps_real++;
        log_event(LOG_WARN, "clock-step", LOG_TEXT("clock", "real"),
                  LOG_NUMBER("step_ms", step_ns / NS_PER_MS));
    }
}

/* A candidate wakes the process every ttl/3 anyway, and the monitor runs then. Its own timer is set
 * just after that, so it fires only if the candidates' timers do not, or for the watchdog. */
static void arm_timer(struct stall_monitor *monitor, int64_t now_ns) {
    const struct notify *notify = monitor->setup.notify;
    assert(!monitor->closed);
    int64_t due_ns =
        now_ns +
        (monitor->clock_watch.active ? monitor->setup.ttl_ns / 3 + TICK_GRACE_NS : TICK_NS);
    if (notify->watchdog_ns > 0 && notify->watchdog_due_ns < due_ns) {
        due_ns = notify->watchdog_due_ns > now_ns ? notify->watchdog_due_ns : now_ns;
    }
    timer_start(&monitor->timer, due_ns);
}

static void beat(struct stall_monitor *monitor) {
    struct notify *notify = monitor->setup.notify;
    struct instant now = clock_now();
    monitor->last_ns = now.boot_ns;
    monitor->setup.counters->loop_lag_s = (double)monitor->max_lag_ns / (double)NS_PER_S;
    monitor->max_lag_ns = 0;
    check_clock_step(monitor, now);
    monitor->setup.beat(monitor->setup.context, now.boot_ns);
    if (notify->watchdog_ns > 0 && now.boot_ns >= notify->watchdog_due_ns) {
        notify->watchdog_due_ns = now.boot_ns + notify->watchdog_ns;
        notify_send(notify, "WATCHDOG=1");
    }
    arm_timer(monitor, now.boot_ns);
}

static void on_timer(struct timer *timer) {
    int64_t now_ns = clock_now().boot_ns;
    record_lag(timer->context, now_ns - timer->late_ns, now_ns);
    beat(timer->context);
}

/* The wall clock was set, or the host has resumed. Either may have ended a lease. */
static void on_clock_changed(void *context) {
    struct stall_monitor *monitor = context;
    beat(monitor);
    monitor->setup.check_leases(monitor->setup.context);
}

void stall_monitor_init(struct stall_monitor *monitor, const struct stall_monitor_setup *setup) {
    *monitor = (struct stall_monitor){.setup = *setup};
    timer_init(&monitor->timer, setup->loop, nullptr, on_timer, monitor);
}

void stall_monitor_start(struct stall_monitor *monitor) {
    struct instant now = clock_now();
    monitor->clock_gap_ns = now.real_ns - now.boot_ns;
    clock_watch_start(&monitor->clock_watch, monitor->setup.loop, on_clock_changed, monitor);
    arm_timer(monitor, now.boot_ns);
}

void stall_monitor_candidate_woke(struct stall_monitor *monitor, int64_t due_ns, int64_t now_ns) {
    record_lag(monitor, due_ns, now_ns);
    if (now_ns - monitor->last_ns >= TICK_NS) {
        beat(monitor);
    } else {
        arm_timer(monitor, now_ns);
    }
}

void stall_monitor_close(struct stall_monitor *monitor) {
    monitor->closed = true;
    timer_close(&monitor->timer);
    clock_watch_close(&monitor->clock_watch);
}
