#include "store/redis/connection/dialer.h"

#include "base/clock.h"

#include <stdio.h>
#include <string.h>

constexpr int64_t QUICK_MIN_NS = 200 * NS_PER_MS;
constexpr int64_t QUICK_MIN_SENTINELS_NS = NS_PER_S; /* several are asked first */

static void start_attempt(struct redis_attempt *attempt, int64_t timeout_ns) {
    if (!attempt->running) {
        attempt->running = true;
        attempt->started_ns = clock_now().boot_ns;
        redis_route_start(&attempt->route, timeout_ns);
    }
}

static void cancel_attempt(struct redis_attempt *attempt) {
    if (attempt->running) {
        attempt->running = false;
        redis_route_cancel(&attempt->route);
    }
}

static void on_timer(struct timer *timer) {
    struct redis_dialer *dialer = timer->context;
    const struct redis_timing *timing = dialer->setup.timing;
    int64_t min_ns = dialer->setup.sentinels != nullptr ? QUICK_MIN_SENTINELS_NS : QUICK_MIN_NS;
    if (min_ns < timing->patience_ns) {
        min_ns = timing->patience_ns;
    }
    start_attempt(&dialer->quick, redis_timing_connect_ns(timing, min_ns));
}

static void on_open(void *context, struct redis_stream *stream) {
    struct redis_attempt *attempt = context;
    struct redis_dialer *dialer = attempt->dialer;
    attempt->running = false;
    dialer->winner = attempt;
    redis_dialer_stop(dialer);
    dialer->setup.on_open(dialer->setup.context, stream);
}

/* Extra time for a server that may be overloaded. It about doubles with each attempt. */
static int64_t relief_ns(const struct redis_dialer *dialer) {
    int64_t step_ns = redis_timing_step_max_ns(dialer->setup.timing);
    int64_t over_ns = clock_now().boot_ns - dialer->stalled_ns - step_ns;
    if (dialer->stalled_ns == 0 || over_ns < 0) {
        return 0;
    }
    return over_ns < 2 * step_ns ? over_ns : 2 * step_ns;
}

/* A server that was fast until now is more likely gone, behind a proxy that still accepts. Then it
 * is enough that attempts are a little rarer than polls, and its return is noticed soon. */
static int64_t quick_relief_ns(const struct redis_dialer *dialer) {
    const struct redis_timing *timing = dialer->setup.timing;
    int64_t extra_ns = relief_ns(dialer);
    int64_t max_ns = timing->patience_ns;
    bool was_fast = timing->connect_ns != 0 && !redis_timing_is_slow(timing);
    return was_fast && extra_ns > max_ns ? max_ns : extra_ns;
}

static void on_failed(void *context, enum redis_connect_failure failure, const char *text) {
    struct redis_attempt *attempt = context;
    struct redis_dialer *dialer = attempt->dialer;
    int64_t pause_ns = backoff_fail(&dialer->backoff, dialer->setup.backoff_max_ns);
    char why[REDIS_CONNECTOR_TEXT];
    snprintf(why, sizeof why, "%s", text); /* a new start clears the original */
    attempt->running = false;
    if (failure != REDIS_CONNECTOR_TIMEOUT ||
        (attempt->route.timeouts & REDIS_TIMEOUT_ACCEPTED) == 0) {
        dialer->stalled_ns = 0;
    } else if (dialer->stalled_ns == 0) {
        dialer->stalled_ns = clock_now().boot_ns;
    }
    if (failure == REDIS_CONNECTOR_AUTH) {
        redis_dialer_start(dialer, REDIS_AUTH_PAUSE_NS + pause_ns / 4);
    } else {
        int64_t next_ns = clock_now().boot_ns + pause_ns + quick_relief_ns(dialer);
        if (!dialer->quick.running && next_ns < dialer->timer.due_ns) {
            timer_start(&dialer->timer, next_ns);
        }
        if (attempt->route.timeouts != 0) {
            start_attempt(&dialer->patient,
                          redis_timing_step_max_ns(dialer->setup.timing) + relief_ns(dialer));
        }
    }
    dialer->setup.on_failed(dialer->setup.context, failure, why);
}

static void attempt_init(struct redis_dialer *dialer, struct redis_attempt *attempt) {
    struct redis_connector_setup connector = dialer->setup.connector;
    connector.requests = true;
    connector.timeout_per_step = attempt == &dialer->patient;
    connector.on_open = on_open;
    connector.on_failed = on_failed;
    connector.context = attempt;
    attempt->dialer = dialer;
    redis_route_init(&attempt->route, &connector, dialer->setup.sentinels);
}

void redis_dialer_init(struct redis_dialer *dialer, const struct redis_dialer_setup *setup) {
    memset(dialer, 0, sizeof *dialer);
    dialer->setup = *setup;
    attempt_init(dialer, &dialer->quick);
    attempt_init(dialer, &dialer->patient);
    timer_init(&dialer->timer, setup->connector.loop, setup->connector.handles, on_timer, dialer);
}

void redis_dialer_start(struct redis_dialer *dialer, int64_t pause_ns) {
    redis_dialer_stop(dialer);
    dialer->active = true;
    dialer->stalled_ns = 0;
    timer_start_after(&dialer->timer, pause_ns);
}

void redis_dialer_stop(struct redis_dialer *dialer) {
    dialer->active = false;
    cancel_attempt(&dialer->quick);
    cancel_attempt(&dialer->patient);
    timer_stop(&dialer->timer);
}

const struct redis_master *redis_dialer_master(const struct redis_dialer *dialer) {
    bool patient = dialer->patient.running && dialer->patient.route.master.port != 0;
    return patient ? &dialer->patient.route.master : &dialer->quick.route.master;
}

void redis_dialer_close(struct redis_dialer *dialer) {
    redis_dialer_stop(dialer);
    redis_route_close(&dialer->quick.route);
    redis_route_close(&dialer->patient.route);
    timer_close(&dialer->timer);
}
