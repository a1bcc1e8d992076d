/* Applications. Each one works until its last deadline, whatever its sidecar does. */
#include "locks_world.h"
#include "placements/placements.h"

#include <inttypes.h>

static struct caller pool[CALLERS_MAX];

bool caller_trusts(struct caller *caller) {
    if (caller->trusts) {
        struct instant now = host_now(caller->host);
        caller->trusts = now.boot_ns < caller->deadline.boot_ns &&
                         (world.callers_ignore_wall || now.real_ns < caller->deadline.real_ns);
    }
    return caller->trusts;
}

bool caller_waits(const struct caller *caller) {
    return caller->attached && !caller->granted;
}

static void forget(struct caller *caller) {
    list_remove(&world.callers, &caller->link);
    caller->serial = 0;
    world.caller_count--;
}

static void post_for(const struct caller *caller, int64_t after_ns,
                     void (*call)(struct world *, const struct message *)) {
    post((struct message){.at_ns = world.now_ns + after_ns,
                          .code = (int)(caller - pool),
                          .number = caller->serial,
                          .call = call});
}

static struct caller *caller_of(const struct message *message) {
    return pool[message->code].serial == message->number ? &pool[message->code] : nullptr;
}

static void let_go(struct caller *caller, int64_t after_ns) {
    struct host *host = caller->host;
    caller->attached = false;
    host->let_go_ns[caller->name] = latest(host->let_go_ns[caller->name], world.now_ns + after_ns);
    check_allow(host, 3);
}

/* It unlocks, gives up waiting, or dies. */
static void on_end(struct world *, const struct message *message) {
    struct caller *caller = caller_of(message);
    if (caller == nullptr || caller->released_in != 0) {
        return;
    }
    caller->trusts = false;
    if (caller->attached && host_puts_off(caller->host, message)) {
        return;
    }
    TRACE("call %" PRIu64 " ends", caller->serial);
    if (caller->attached && caller->call.state == CALL_HELD && !world.crowd &&
        caller->serial % 2 == 0) {
        caller->released_in = caller->host->session.safety.id;
        queues_release(&caller->host->session.queues, &caller->call);
        let_go(caller, 0);
        host_wake(caller->host);
        return;
    }
    if (caller->attached) {
        queues_remove(&caller->host->session.queues, &caller->call, 0);
        let_go(caller, 0);
        host_wake(caller->host);
    }
    forget(caller);
    if (world.crowd) {
        crowd_call_ended(caller->host);
    }
}

void caller_end_after(const struct caller *caller, int64_t after_ns) {
    post_for(caller, after_ns, on_end);
}

/* The sidecar closes the connection. A holder doesn't notice. */
static void on_abandon(struct world *, const struct message *message) {
    struct caller *caller = caller_of(message);
    if (caller == nullptr || !caller->attached || host_puts_off(caller->host, message)) {
        return;
    }
    TRACE("call %" PRIu64 " is abandoned", caller->serial);
    safety_abandon_call(&caller->host->session.safety, &caller->call);
    let_go(caller, caller->host->lease_ns);
    host_wake(caller->host);
    if (!caller->granted) {
        forget(caller);
    }
}

/* An operator breaks its lock. The holders hang, so they work until their last deadline. */
static void on_break(struct world *, const struct message *message) {
    const struct caller *stuck = caller_of(message);
    if (stuck == nullptr || !stuck->attached || host_puts_off(stuck->host, message)) {
        return;
    }
    struct host *host = stuck->host;
    TRACE("%s is broken on S%d", lock_names[stuck->name], host->index);
    LIST_EACH (caller, &world.callers, struct caller, link) {
        if (caller->host == host && caller->name == stuck->name && caller->attached &&
            caller->granted && caller->call.state == CALL_HELD && caller->broken_ns == 0) {
            caller->broken_ns = host->session.safety.lease.boot_deadline_ns;
        }
    }
    safety_break(&host->session.safety, lock_names[stuck->name]);
    host_wake(host);
}

void callers_offer_faults(const struct host *host) {
    LIST_EACH (caller, &world.callers, struct caller, link) {
        if (caller->host != host || !caller->attached) {
            continue;
        }
        if (placements_offer("killed caller")) {
            post_for(caller, 0, on_end);
        } else if (placements_offer("closed connection")) {
            post_for(caller, 0, on_abandon);
        } else if (caller->granted && placements_offer("broken lock")) {
            post_for(caller, 0, on_break);
        }
    }
}

static void extend(struct caller *caller) {
    struct instant now = host_now(caller->host);
    int64_t valid_ns = safety_valid_ns(&caller->host->session.safety, now);
    caller->deadline =
        (struct instant){.boot_ns = now.boot_ns + valid_ns, .real_ns = now.real_ns + valid_ns};
}

void callers_extend(const struct host *host) {
    LIST_EACH (caller, &world.callers, struct caller, link) {
        if (caller->host != host || !caller->attached) {
            continue;
        }
        if (caller->broken_ns != 0 && host_now(host).boot_ns >= caller->broken_ns) {
            violate("call %" PRIu64 " keeps a broken lock beyond its deadline", caller->serial);
        } else if (!caller->call.broken && caller_trusts(caller)) {
            extend(caller);
        }
    }
}

static void start_work(struct caller *caller) {
    bool lingers = world.phase == PHASE_CALLS && world.now_ns < world.end_ns && chance(200);
    int64_t work_ns = lingers ? random_ns(0, 25000) : rng_between(&world.rng, 0, world.hold_ns);
    if (world.searched) {
        work_ns = world.hold_ns;
    }
    caller->granted = true;
    if (caller->stays) {
        return;
    }
    post_for(caller, world.now_ns < world.end_ns ? work_ns : work_ns / 16, on_end);
    if (lingers && chance(150)) {
        post_for(caller, rng_between(&world.rng, 0, work_ns / 2), on_abandon);
    } else if (lingers && caller->serial % 3 == 0) {
        post_for(caller, work_ns / 4, on_break);
    }
}

static void finish_release(struct caller *caller) {
    if (!caller->release_stored && caller->released_in == caller->host->session.safety.id) {
        violate("the release of call %" PRIu64 " is confirmed too early", caller->serial);
    }
    forget(caller);
}

void caller_told(struct caller *caller) {
    static const char *const states[] = {"waits",   "holds", "releases", "has released",
                                         "is busy", "fails", "is lost"};
    const struct lock_call *call = &caller->call;
    TRACE("call %" PRIu64 " %s: cause %d, slot %u, token %" PRIu64, caller->serial,
          states[call->state], call->cause, call->slot, call->token);
    if (call->broken && caller->broken_ns == 0) {
        violate("call %" PRIu64 " is broken without a reason", caller->serial);
    }
    if (call->state == CALL_RELEASED) {
        finish_release(caller);
        return;
    }
    if (call->state == CALL_RELEASING || (call->state == CALL_HELD && call->broken)) {
        return;
    }
    if (call->state == CALL_HELD) {
        caller->trusts = true;
        caller->origin = caller->host->origin;
        extend(caller);
    }
    check_news(caller);
    if (call->state == CALL_HELD) {
        start_work(caller);
    } else if (call->state != CALL_WAITING) {
        let_go(caller, 0);
        if (!caller->granted) {
            forget(caller);
        }
    }
}

void callers_detach(const struct host *host) {
    LIST_EACH (caller, &world.callers, struct caller, link) {
        if (caller->host == host && (caller->attached || caller->released_in != 0)) {
            queues_remove(&caller->host->session.queues, &caller->call, 0);
            caller->attached = false;
            if (!caller->granted || caller->released_in != 0) {
                forget(caller);
            }
        }
    }
}

struct caller *caller_add(struct host *host, int name, int64_t wait_ns) {
    if (sidecars_are_brief() && !host->up && world.now_ns >= host->paused_ns) {
        host_start(host);
    }
    if (!host->up || world.now_ns < host->paused_ns || world.caller_count == CALLERS_MAX) {
        return nullptr;
    }
    struct caller *caller = pool;
    while (caller->serial != 0) {
        caller++;
    }
    struct instant now = host_now(host);
    unsigned slots = world.mixed_slots && chance(200) ? 2 : world.names[name].slots;
    *caller = (struct caller){.call = {.slots = slots, .wait_ns = wait_ns},
                              .host = host,
                              .serial = ++world.serial,
                              .name = name,
                              .made_ns = world.now_ns,
                              .served_ns = world.now_ns,
                              .made_boot_ns = now.boot_ns};
    TRACE("call %" PRIu64 " on S%d: %s, %u slots, waits %.3f", caller->serial, host->index,
          lock_names[name], slots, wait_ns == NEVER_NS ? -1 : seconds(wait_ns));
    check_call(caller);
    caller->attached = host->called = true;
    list_append(&world.callers, &caller->link);
    world.caller_count++;
    session_call(&host->session, &caller->call, lock_names[name], now);
    host_wake(host);
    if (world.phase == PHASE_CALLS && chance(100)) {
        int64_t after_ns = rng_between(&world.rng, 0, chance(500) ? 4 * host->way_ns : NS_PER_S);
        post_for(caller, after_ns, chance(800) ? on_end : on_abandon);
    }
    return caller;
}

static void on_arrival(struct world *, const struct message *message) {
    struct message next = *message;
    if (world.now_ns >= world.end_ns || world.calls_left-- <= 0) {
        return;
    }
    int kind = rng_index(&world.rng, 10);
    int64_t wait_ns = kind < 2 ? 0 : kind < 3 ? random_ns(1, 50) : random_ns(1, 8000);
    caller_add(random_host(), rng_index(&world.rng, world.name_count),
               kind < 5 ? wait_ns : NEVER_NS);
    next.at_ns += rng_between(&world.rng, 0, chance(300) ? 200000 : world.call_pause_ns);
    post(next);
}

/* Many wait for one lock in one sidecar. */
static void on_crowd(struct world *, const struct message *message) {
    struct message next = *message;
    if (world.now_ns < world.end_ns && next.code-- > 0) {
        caller_add(&world.hosts[0], 0, NEVER_NS);
        next.at_ns += random_ns(0, 100);
        post(next);
    }
}

void callers_clear(void) {
    for (int i = 0; i < CALLERS_MAX; i++) {
        pool[i].serial = 0;
    }
}

void callers_plan(void) {
    bool rush = chance(80); /* several grants in a tick */
    world.mixed_slots = chance(50);
    world.calls_left = (int)rng_between(&world.rng, 4, world.end_ns < 60 * NS_PER_S ? 60 : 16);
    world.call_pause_ns = rush ? 100000 : 3 * world.end_ns / world.calls_left;
    world.hold_ns = rush ? 50000 : random_ns(1, chance(500) ? 100 : 4000);
    post((struct message){.at_ns = random_ns(0, 1000), .call = on_arrival});
    if (chance(15)) {
        post((struct message){.at_ns = random_ns(0, 5000), .code = 80, .call = on_crowd});
    }
}
