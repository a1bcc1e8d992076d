/*
 * Callers of named locks, on the real session. Always:
 * - No slot has two holders that trust it, and all holders of a lock agree on its slots.
 * - The tokens of a slot rise.
 * - Each call ends once the faults are over.
 * While sidecars and network are well, no holder loses its lock and no call fails. While a majority
 * of the nodes is well too, no waiter is overtaken again and again, and a race has its winners.
 * During a lasting fault, a free lock is granted in time, and one with a slot for all is never
 * busy.
 */
#include "nodes_world.h"

#include "store/redlock/locks/lock_txn.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

constexpr int CALLERS_MAX = 64;

struct caller {
    struct lock_call call; /* the first member */
    struct host *host;
    int name;
    bool attached, granted;
    int overtaken;
    int64_t queued_ns; /* when it came, or its sidecar was last served */
    int64_t hold_ns, trusts_ns;
};

static const char *const names[NAMES_MAX] = {"a", "b", "c"};

static struct {
    struct caller callers[CALLERS_MAX];
    int count, unmade;
    bool mixed_slots;
    bool is_pool; /* each sidecar makes one call after the other, and there is a slot for each */
    uint64_t tokens[NAMES_MAX][LOCK_SLOTS_MAX];
    int64_t used_ns[NAMES_MAX]; /* the last grant or release */
} locks;

/* NOLINTBEGIN(bugprone-macro-parentheses): `each` is declared here */
#define EACH_CALLER(each)                                                                          \
    for (struct caller *each = locks.callers; (each) < locks.callers + locks.count; (each)++)
/* NOLINTEND(bugprone-macro-parentheses) */

/* --- Checks ----------------------------------------------------------------------------------- */

static void check_order(const struct caller *caller) {
    int64_t grace_ns = 500 * NS_PER_MS + 30 * world.way_ns;
    if (locks.mixed_slots || caller->call.slots > 1) {
        return;
    }
    int64_t free_ns = max_i64(locks.used_ns[caller->name], caller->queued_ns);
    if (world.weather == WEATHER_CALM && world.now_ns > free_ns + grace_ns) {
        violate("%s has waited for a free lock", caller->host->name);
    }
    if (lasting_is_overdue(caller->host, free_ns)) {
        violate("%s has waited for a free lock during a lasting fault", caller->host->name);
    }
    if (world.weather > WEATHER_MINORITY && world.lasting != LASTING_SLOW) {
        return;
    }
    EACH_CALLER(other) {
        if (!other->attached || other->granted || other->name != caller->name) {
            continue;
        }
        if (other->host == caller->host) {
            other->overtaken = 0;
            other->queued_ns = world.now_ns;
        } else if (other->call.wait_ns == NEVER_NS && world.now_ns > other->queued_ns + grace_ns &&
                   ++other->overtaken >= world.host_count) {
            violate("%s is overtaken again and again", other->host->name);
        }
    }
}

static void check_grant(const struct caller *caller) {
    const struct lock_call *call = &caller->call;
    uint64_t *token = &locks.tokens[caller->name][call->slot];
    EACH_CALLER(other) {
        if (other->name == caller->name && other->trusts_ns > world.now_ns &&
            (other->call.slot == call->slot || other->call.slots != call->slots)) {
            violate("%s and %s both hold %s", other->host->name, caller->host->name,
                    names[caller->name]);
        }
    }
    if (call->token <= *token || call->token < caller->host->config.token_floor) {
        violate("the token goes from %" PRIu64 " to %" PRIu64, *token, call->token);
    }
    *token = call->token;
    check_order(caller);
}

/* --- Callers ---------------------------------------------------------------------------------- */

static void release(struct caller *caller) {
    TRACE("%s lets go of %s", caller->host->name, names[caller->name]);
    caller->trusts_ns = 0;
    locks.used_ns[caller->name] = world.now_ns;
    if (caller->attached) {
        caller->attached = false;
        queues_remove(&caller->host->session.queues, &caller->call, 0);
    }
}

static void on_call(const struct event *event) {
    struct caller *caller = &locks.callers[event->index];
    TRACE("%s asks for %s", caller->host->name, names[caller->name]);
    locks.unmade--;
    caller->attached = true;
    caller->queued_ns = world.now_ns;
    caller->host->outcome = "waiting";
    session_call(&caller->host->session, &caller->call, names[caller->name],
                 host_now(caller->host));
}

static void add_caller(struct caller caller, int64_t at_ns) {
    assert(locks.count < CALLERS_MAX);
    post(
        (struct event){.at_ns = at_ns, .call = on_call, .host = caller.host, .index = locks.count});
    locks.callers[locks.count++] = caller;
    locks.unmade++;
}

static void add_pool_caller(struct host *host) {
    struct caller caller = {.call.slots = (unsigned)world.host_count, .host = host};
    caller.hold_ns = rng_between(&world.rng, 0, 4 * world.way_ns);
    add_caller(caller, world.now_ns + rng_between(&world.rng, 0, 4 * world.way_ns));
}

static void on_release(const struct event *event) {
    release(&locks.callers[event->index]);
    if (locks.is_pool && locks.count < CALLERS_MAX) {
        add_pool_caller(event->host);
    }
}

static void tell(struct caller *caller) {
    static const char *const outcomes[] = {[CALL_WAITING] = "waiting",
                                           [CALL_HELD] = "holding",
                                           [CALL_BUSY] = "busy",
                                           [CALL_FAILED] = "failed",
                                           [CALL_LOST] = "lost"};
    const struct lock_call *call = &caller->call;
    struct host *host = caller->host;
    host->outcome = outcomes[call->state];
    TRACE("%s is %s: %s, slot %u, token %" PRIu64 ", cause %d", host->name, host->outcome,
          names[caller->name], call->slot, call->token, call->cause);
    if (call->state == CALL_HELD) {
        world.successes++;
        caller->granted = true;
        check_grant(caller);
        locks.used_ns[caller->name] = world.now_ns;
        post((struct event){.at_ns = world.now_ns + caller->hold_ns,
                            .call = on_release,
                            .host = host,
                            .index = (int)(caller - locks.callers)});
    } else if (call->state != CALL_WAITING) {
        bool has_reason = (call->state == CALL_BUSY && !locks.is_pool) ||
                          (host->impaired && world.lasting == LASTING_RESETS) ||
                          world.weather >= WEATHER_STORM ||
                          (call->cause == CALL_CAUSE_OTHER_SLOTS && locks.mixed_slots);
        if (!has_reason ||
            (call->cause == CALL_CAUSE_FORGOTTEN && world.weather != WEATHER_STORY)) {
            violate("a call of %s is %s, with cause %d", host->name, host->outcome, call->cause);
        }
        caller->attached = false;
    }
}

/* --- Sidecars --------------------------------------------------------------------------------- */

static void on_stepped(void *context, struct store_event *event) {
    struct host *host = context;
    TRACE("%s ends a step %s", host->name, event->text);
    session_stepped(&host->session, &host->step, event, host_now(host));
}

static bool on_renewed(struct lock_step *step, struct instant sent) {
    struct host *host = step->context;
    return session_renewed(&host->session, step, sent, host_now(host));
}

static void on_turn(void *session, uint64_t id, const char *name) {
    session_turn(session, id, name);
}

static void start(struct host *host) {
    host->replication = (struct replication){
        .fanout = &host->fanout, .on_turn = on_turn, .context = &host->session};
    host->step = (struct lock_step){.renewed = on_renewed, .context = host};
    session_init(&host->session, &host->config, rng_next(&world.rng));
}

/* Its holders go on until their deadline. */
static void stop(struct host *host) {
    EACH_CALLER(caller) {
        if (caller->host == host && caller->attached) {
            caller->attached = false;
            queues_remove(&host->session.queues, &caller->call, 0);
        }
    }
    session_finish(&host->session);
    replication_finish(&host->replication);
}

static int64_t run(struct host *host) {
    struct session *session = &host->session;
    struct instant now = host_now(host);
    if (session_step(session, &host->step, now)) {
        lock_txn_start(&host->replication, &host->step,
                       &(struct fanout_caller){now, on_stepped, host});
    }
    for (struct lock_call *call; (call = queues_next_news(&session->queues)) != nullptr;) {
        tell((struct caller *)call);
    }
    int64_t until_ns =
        sim_clock_reach(&host->boot, now.boot_ns + safety_valid_ns(&session->safety, now));
    EACH_CALLER(caller) {
        if (caller->host == host && caller->attached && caller->granted) {
            caller->trusts_ns = max_i64(caller->trusts_ns, until_ns);
        }
    }
    if (session_has_drained(session, now)) {
        host_restart(host);
    }
    return session_due_ns(session);
}

/* --- Schedules -------------------------------------------------------------------------------- */

static void reset(void) {
    memset(&locks, 0, sizeof locks);
}

static void on_race_over(const struct event *event) {
    if (world.successes != event->number) {
        violate("%lu win a race for %" PRIu64 " slots", world.successes, event->number);
    }
}

static void plan_race(void) {
    struct caller caller = {
        .call = {.slots = chance(800) ? 1 : 2, .wait_ns = chance(700) ? 0 : 2 * NS_PER_S},
        .hold_ns = world.end_ns};
    for (caller.host = world.hosts; caller.host < world.hosts + world.host_count; caller.host++) {
        add_caller(caller, 0);
    }
    post((struct event){
        .at_ns = 1500 * NS_PER_MS, .call = on_race_over, .number = caller.call.slots});
}

static void on_drain(const struct event *event) {
    session_drain(&event->host->session, host_now(event->host));
}

static void plan(void) {
    if (world.weather == WEATHER_RACE) {
        plan_race();
        return;
    }
    if (world.lasting == LASTING_DOWN) {
        locks.is_pool = true;
        world.end_ns = 0;
        for (int i = 0; i < world.host_count; i++) {
            add_pool_caller(&world.hosts[i]);
        }
        return;
    }
    int name_count = chance(700) ? 1 : NAMES_MAX;
    unsigned slots = chance(700) ? 1 : (unsigned)rng_between(&world.rng, 2, 3);
    int count = (int)rng_between(&world.rng, 4, 14);
    int64_t at_ns = 0;
    locks.mixed_slots = chance(100);
    for (int i = 0; i < count; i++) {
        struct caller caller = {.host = random_host(), .call.slots = slots};
        caller.name = rng_index(&world.rng, name_count);
        caller.call.slots += locks.mixed_slots && chance(400);
        caller.call.wait_ns = chance(600) ? NEVER_NS : chance(500) * random_ns(0, 5000);
        caller.hold_ns = i == 0 && chance(600) ? world.end_ns : random_ns(0, 1500);
        add_caller(caller, at_ns);
        if (chance(600)) {
            at_ns = rng_between(&world.rng, 0, world.end_ns);
        }
    }
    if (world.weather >= WEATHER_STORM && chance(300)) {
        post((struct event){.at_ns = at_ns + NS_PER_S, .call = on_drain, .host = random_host()});
    }
}

static bool is_over(void) {
    EACH_CALLER(caller) {
        if (caller->attached) {
            return false;
        }
    }
    for (int i = 0; world.weather == WEATHER_CALM && i < world.node_count; i++) {
        if (server_do(i, "locks", "") > 0) {
            return false;
        }
    }
    return locks.unmade == 0;
}

/* The argument is a name, and may go on with the number of slots. */
static bool act(struct host *host, const char *verb, const char *argument) {
    int name = argument[0] - 'a';
    bool waits = strcmp(verb, "awaits") == 0;
    bool sleeps = strcmp(verb, "sleeps") == 0; /* with both its clocks, so nothing is promised */
    if (waits || strcmp(verb, "tries") == 0) {
        unsigned slots = (unsigned)max_i64(strtol(argument + 1, nullptr, 10), 1);
        add_caller((struct caller){.call = {.slots = slots, .wait_ns = waits ? NEVER_NS : 0},
                                   .host = host,
                                   .name = name,
                                   .hold_ns = 1000 * NS_PER_S},
                   world.now_ns);
    } else if (strcmp(verb, "leaves") == 0) {
        session_drain(&host->session, host_now(host));
    } else if (sleeps) {
        struct instant now = host_now(host);
        host->paused_ns = world.now_ns + strtol(argument, nullptr, 10) * NS_PER_S;
        sim_clock_set(&host->boot, host->paused_ns, now.boot_ns);
        sim_clock_set(&host->wall, host->paused_ns, now.real_ns);
    } else {
        bool any = false;
        EACH_CALLER(caller) {
            if (strcmp(verb, "frees") == 0 && caller->host == host && caller->name == name &&
                caller->granted) {
                release(caller);
                any = true;
            }
        }
        return any;
    }
    return true;
}

const struct workload locks_workload = {reset, plan, start, stop, run, is_over, act};
