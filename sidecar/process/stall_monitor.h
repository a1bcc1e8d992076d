#ifndef GAVEL_PROCESS_STALL_MONITOR_H
#define GAVEL_PROCESS_STALL_MONITOR_H

#include "base/clock_watch.h"
#include "base/counters.h"
#include "base/notify.h"
#include "base/timer.h"

#include <uv.h>

/* Checks the process itself periodically. It reports stalls of the loop and steps of the wall
 * clock, and notifies systemd's watchdog. Loop thread only. */

/* All pointers must stay valid. */
struct stall_monitor_setup {
    uv_loop_t *loop;
    struct counters *counters;
    struct notify *notify;
    int64_t ttl_ns;
    int64_t margin_ns; /* a longer lag counts as a stall */
    /* Called at each beat, with BOOTTIME. */
    void (*beat)(void *context, int64_t now_ns);
    /* Called when a lease may have expired unnoticed: after a stall, a suspend or a clock step. */
    void (*check_leases)(void *context);
    void *context;
};

/* All fields are private. */
struct stall_monitor {
    struct stall_monitor_setup setup;
    struct timer timer;
    struct clock_watch clock_watch;
    int64_t last_ns;          /* BOOTTIME of the last beat */
    int64_t max_lag_ns;       /* since the last beat */
    int64_t stalled_until_ns; /* BOOTTIME at which the last stall ended */
    int64_t clock_gap_ns;     /* REALTIME minus BOOTTIME at the last beat */
    bool closed;
};

/* `monitor` must outlive the loop. */
void stall_monitor_init(struct stall_monitor *monitor, const struct stall_monitor_setup *setup);
void stall_monitor_start(struct stall_monitor *monitor);
/* A candidate's timer has fired. The monitor uses these wakeups, to save its own. */
void stall_monitor_candidate_woke(struct stall_monitor *monitor, int64_t due_ns, int64_t now_ns);
/* Call it even if the monitor was never started. */
void stall_monitor_close(struct stall_monitor *monitor);

#endif
