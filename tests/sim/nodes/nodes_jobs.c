/* Callers of one job, on the real sidecar/jobs. No due time starts twice, tokens rise, and each
 * call gets an answer. While a majority and all sidecars are well, the job does start. During a
 * lasting fault, the answers come in time, and the last due time is served. */
#include "nodes_world.h"

#include "base/clock.h"
#include "base/log.h"
#include "store/call.h"
#include "store/redlock/jobs/caspaxos.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int CALLS_MAX = 64;
constexpr int DUES_MAX = 8;
constexpr int PERIOD_MS = 14000;
constexpr int64_t NEW_JOB_NS = 12 * NS_PER_S; /* until its first run, on the slowest clock */
/* A poll to see another run end, and several batches. */
constexpr int64_t ANSWER_NS = 10 * NS_PER_S;

static struct {
    struct call {
        struct host *host; /* NULL: it is over */
        int due;
        int64_t called_ns;
    } calls[CALLS_MAX];
    int count, dues;
    bool started[DUES_MAX];
    bool overlap;
    bool was_busy; /* a call has met an earlier run */
    uint64_t token;
} schedule;

static struct host *current; /* whose clock is read */

/* --- Replaced at link time -------------------------------------------------------------------- */

struct instant clock_now(void) {
    return host_now(current);
}

const char *clock_format(int64_t real_ms, char text[CLOCK_TEXT_SIZE]) {
    snprintf(text, CLOCK_TEXT_SIZE, "%" PRId64, real_ms);
    return text;
}

void log_write(enum log_level, const char *event, const struct log_field *, size_t) {
    TRACE("%s logs %s", current->name, event);
}

bool log_allow(struct log_limit *, int64_t, uint64_t *suppressed) {
    *suppressed = 0;
    return false;
}

void timer_init(struct timer *timer, uv_loop_t *, struct open_handles *,
                void (*fired)(struct timer *timer), void *context) {
    assert(current->timer_count < TIMERS_MAX);
    *timer = (struct timer){.fired = fired, .context = context, .due_ns = NEVER_NS};
    current->timers[current->timer_count++] = timer;
}

void timer_start(struct timer *timer, int64_t due_ns) {
    timer->due_ns = due_ns;
}

void timer_start_after(struct timer *timer, int64_t delay_ns) {
    timer->due_ns = clock_now().boot_ns + delay_ns;
}

void timer_close(struct timer *timer) {
    timer_start(timer, NEVER_NS);
}

/* A sidecar has its search and its one table. */
static struct flight {
    struct host *host;
    struct store_batch *batch;
} flights[HOSTS_MAX][2];

static void on_batch_done(void *context, struct store_event *event) {
    struct flight *flight = context;
    struct store_batch *batch = flight->batch;
    current = flight->host;
    flight->batch = nullptr;
    batch->done(batch, event);
}

void store_submit_batch(struct store *, struct store_batch *batch) {
    struct flight *flight = flights[current - world.hosts];
    flight += flight->batch != nullptr;
    assert(flight->batch == nullptr);
    *flight = (struct flight){current, batch};
    store_batch_start(batch, clock_now());
    caspaxos_start(&current->fanout, batch, "",
                   &(struct fanout_caller){clock_now(), on_batch_done, flight});
}

/* --- Callers ---------------------------------------------------------------------------------- */

static void on_run_ended(const struct event *event) {
    current = event->host;
    (void)jobs_ended(current->jobs, event->number, 0, false);
}

static void on_reply(void *context, uint64_t number, struct job_reply reply) {
    static const char *const kinds[] = {[JOB_REPLY_WAIT] = "wait", [JOB_REPLY_RUN] = "run",
                                        [JOB_REPLY_DONE] = "done", [JOB_REPLY_BUSY] = "busy",
                                        [JOB_REPLY_OK] = "ok",     [JOB_REPLY_ERROR] = "error"};
    struct host *host = context;
    struct call *call = &schedule.calls[number];
    TRACE("%s, due time %d: %s %s", host->name, call->due, kinds[reply.kind],
          reply.text != nullptr ? reply.text : "");
    bool runs = reply.kind == JOB_REPLY_RUN;
    if (runs && lasting_is_overdue(host, max_i64(call->called_ns, NEW_JOB_NS) + ANSWER_NS)) {
        violate("due time %d starts late during a lasting fault", call->due);
    }
    if (runs) {
        uint64_t token = reply.token;
        if (schedule.started[call->due]) {
            violate("due time %d starts twice", call->due);
        } else if (token <= schedule.token && !schedule.overlap) {
            violate("the token goes from %" PRIu64 " to %" PRIu64, schedule.token, token);
        }
        schedule.started[call->due] = true;
        schedule.token = token;
        world.successes++;
        host->outcome = "started";
        if (world.weather != WEATHER_STORY) {
            post((struct event){.at_ns = world.now_ns + random_ns(0, 1000),
                                .call = on_run_ended,
                                .host = host,
                                .life = host->life,
                                .number = number});
        }
    } else if (job_reply_is_last(reply)) {
        host->outcome = reply.kind == JOB_REPLY_OK ? "ended" : "skipped";
        schedule.was_busy |= reply.kind == JOB_REPLY_BUSY;
        call->host = nullptr;
    }
}

static void on_due(const struct event *event) {
    struct job_call call = {.at_ms = WALL_NS / NS_PER_MS + (int64_t)event->index * PERIOD_MS,
                            .period_ms = PERIOD_MS,
                            .overlap = schedule.overlap};
    int number = ++schedule.count;
    assert(number < CALLS_MAX && event->index < DUES_MAX);
    current = event->host;
    current->outcome = "waiting";
    schedule.calls[number] = (struct call){current, event->index, world.now_ns};
    snprintf(call.id, sizeof call.id, "%032d", number);
    jobs_call(current->jobs, 0, "j", &call, (uint64_t)number);
}

static void reset(void) {
    memset(&schedule, 0, sizeof schedule);
}

static void plan(void) {
    for (int64_t at_ns = 0; at_ns < world.end_ns; at_ns += PERIOD_MS * NS_PER_MS) {
        for (int i = 0; i < world.host_count; i++) {
            bool late = i > 0 && world.weather != WEATHER_RACE && chance(400);
            post(
                (struct event){.at_ns = late ? rng_between(&world.rng, at_ns, world.end_ns) : at_ns,
                               .call = on_due,
                               .host = &world.hosts[i],
                               .index = schedule.dues});
        }
        schedule.dues++;
    }
}

static bool is_over(void) {
    for (int i = 1; i <= schedule.count; i++) {
        if (schedule.calls[i].host != nullptr) {
            return false;
        }
    }
    if (world.weather <= WEATHER_MINORITY && !schedule.started[0]) {
        violate("the job never starts");
    }
    if (world.weather == WEATHER_LASTING && !schedule.started[schedule.dues - 1] &&
        !schedule.was_busy) {
        violate("the last due time never starts");
    }
    return true;
}

static bool act(struct host *host, const char *verb, const char *argument) {
    int due = (int)strtol(argument, nullptr, 10);
    schedule.overlap |= strcmp(verb, "overlaps") == 0;
    if (strcmp(verb, "calls") == 0 || strcmp(verb, "overlaps") == 0) {
        on_due(&(struct event){.host = host, .index = due});
        return true;
    }
    for (int i = 1; i <= schedule.count && strcmp(verb, "ends") == 0; i++) {
        if (schedule.calls[i].host == host && schedule.calls[i].due == due) {
            on_run_ended(&(struct event){.host = host, .number = (uint64_t)i});
            return true;
        }
    }
    return false;
}

/* --- Sidecars --------------------------------------------------------------------------------- */

static void start(struct host *host) {
    static const char *const elections[] = {"e"};
    static struct store unused;
    current = host;
    host->jobs = jobs_create(&(struct jobs_setup){.elections = elections,
                                                  .election_count = 1,
                                                  .identity = host->name,
                                                  .token_floor = host->config.token_floor,
                                                  .ttl_ns = host->config.ttl_ns,
                                                  .patience_ns = host->config.ttl_ns / 6,
                                                  .efficiency = host->config.efficiency,
                                                  .reply = on_reply,
                                                  .context = host});
    jobs_start(host->jobs, &unused);
}

static void stop(struct host *host) {
    jobs_free(host->jobs);
    host->timer_count = 0;
    memset(flights[host - world.hosts], 0, sizeof flights[0]);
    for (int i = 1; i <= schedule.count; i++) {
        if (schedule.calls[i].host == host) {
            schedule.calls[i].host = nullptr;
        }
    }
}

static int64_t run(struct host *host) {
    int64_t next_ns = NEVER_NS;
    current = host;
    for (int i = 0; i < host->timer_count; i++) {
        struct timer *timer = host->timers[i];
        next_ns = min_i64(next_ns, timer->due_ns);
        if (timer->due_ns <= clock_now().boot_ns) {
            timer->due_ns = NEVER_NS;
            timer->fired(timer);
        }
    }
    return next_ns;
}

const struct workload jobs_workload = {reset, plan, start, stop, run, is_over, act};
