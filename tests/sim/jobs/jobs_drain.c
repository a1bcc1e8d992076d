/*
 * Sidecars that get SIGTERM, alone or with everything on their hosts, and the promises of a drain.
 * It ends at its limit at the latest. Before that, it ends only when the sidecar's runs are over
 * and the store has their successes, which jobs_repeats.c then allows nobody to repeat. Excused are
 * - a success that meets a failing or slow store at the limit,
 * - runs that the sidecar doesn't hold: it has restarted and not taken them back yet, or they count
 *   as dead or timed out,
 * - a success that the store has lost, or that of a run with --overlap, which is never repeated.
 */
#include "jobs_world.h"

#include "base/minmax.h"

#include <string.h>

constexpr int64_t DRAIN_NS = 10 * NS_PER_S; /* the default of --drain */
constexpr int64_t BRIEF_DRAIN_NS = 5 * NS_PER_S;
constexpr int64_t LATE_NS = 10 * NS_PER_MS; /* by which a drain may miss its limit */

static int64_t limit_ns(const struct host *host) {
    return host->drain_ns + (world.brief ? BRIEF_DRAIN_NS : DRAIN_NS);
}

/* --- Checks ----------------------------------------------------------------------------------- */

static bool is_held(const struct claim *claim, int index) {
    int64_t until_ns = claim->succeeded ? claim->ended_ns : world.now_ns;
    bool may_seem_dead = claim->cut || world.now_ns - until_ns > MINUTE_NS / 2;
    return made_of(claim)->host == index && claim->start_ns != NEVER_NS &&
           claim->owner_life == world.hosts[index].life && until_ns < claim->limit_ns &&
           !may_seem_dead && !claim->forgotten;
}

static void check_runs(int index) {
    const struct host *host = &world.hosts[index];
    bool is_early = world.now_ns < limit_ns(host);
    bool waits_for_store = store_has_request(index) || world.now_ns - host->unsure_ns <= NS_PER_S;
    for (int i = 0; i < world.claim_count; i++) {
        const struct claim *claim = &world.claims[i];
        if (!is_held(claim, index)) {
            continue;
        }
        if (is_early && is_running(claim)) {
            violate("%s exits early, during the run of call %d", host->name, claim->serial);
        }
        if (claim->succeeded && success_stored_ns(claim) == NEVER_NS && !world.overlap &&
            world.replaced_ns < made_of(claim)->at_ns &&
            (is_early || (!waits_for_store && claim->ended_ns < world.now_ns))) {
            violate("%s exits without storing the success of call %d", host->name, claim->serial);
        }
    }
}

/* With a store that works, it leaves no claim open either. */
static void check_record(const struct host *host) {
    struct job_record record;
    if (world.now_ns >= limit_ns(host) || host->unsure_ns >= host->started_ns ||
        world.changed_ns >= host->started_ns || !read_stored(&record)) {
        return;
    }
    if (record.state == JOB_RUNNING && strcmp(record.holder, host->name) == 0 &&
        record.started_ms > (EPOCH_NS + host->started_ns + host->ahead_ns) / NS_PER_MS) {
        violate("%s exits, and leaves its run open", host->name);
    }
}

/* --- Stopping --------------------------------------------------------------------------------- */

static void on_drained(void *context) {
    ((struct host *)context)->drained = true;
}

/* As features_drain_routes() and features_drain() do. */
void drain_start(int index) {
    struct host *host = &world.hosts[index];
    trace("%s drains", host->name);
    world.current = index;
    host->drain_ns = world.now_ns;
    job_routes_drain(&host->routes);
    jobs_drain(host->jobs, limit_ns(host) - world.now_ns, on_drained, host);
}

static void signal_host(int index, bool shuts_down) {
    struct host *host = &world.hosts[index];
    if (host->jobs == nullptr || host->drain_ns != NEVER_NS) {
        return;
    }
    host->shuts_down = shuts_down;
    drain_start(index);
    for (int i = 0; shuts_down && i < world.call_limit; i++) {
        if (world.calls[i].stage != FREE && world.calls[i].host == index) {
            caller_terminate(&world.calls[i], DRAIN_NS * 3 / 2);
        }
    }
}

void drain_signal(int index) {
    int kind = rng_index(&world.rng, 3);
    trace("SIGTERM for %s", kind == 0 ? "all hosts" : kind == 1 ? "a host" : "a sidecar");
    for (int i = 0; i < world.host_count; i++) {
        if (kind == 0 || i == index) {
            signal_host(i, kind <= 1);
        }
    }
}

void drain_turn(int index) {
    struct host *host = &world.hosts[index];
    if (host->jobs == nullptr || host->drain_ns == NEVER_NS) {
        return;
    }
    if (world.now_ns > limit_ns(host) + LATE_NS) {
        violate("the drain of %s outlasts its limit", host->name);
    }
    if (!host->drained) {
        return;
    }
    trace("%s: its sidecar exits", host->name);
    check_runs(index);
    check_record(host);
    host_stop_sidecar(index, true);
    if (host->shuts_down) {
        world_crash(index);
    } else if (!world.brief) {
        host->back_ns = world.now_ns + random_ns(1, 5000);
        host_check_good();
    }
    if (world.lost != 0) {
        check_lost();
    }
}
