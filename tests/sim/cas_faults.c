/*
 * Faults of a compare-and-swap record. Some are excluded, because no sidecar could detect them:
 * - A backup is restored only if no sidecar has written for the longest ttl, or if every running
 *   sidecar has seen a greater token than the backup's and none starts for that long. Requests from
 *   before a restore are not executed after it.
 * - Kubernetes compares only versions, so it never issues one twice. etcd does, after a restore.
 * - If the record can be lost, --wait is at least the longest ttl of all candidates.
 * - The rival leads at once on a missing or emptied record. So it is lost only while the rival
 * holds it, and never restored.
 */
#include "cas.h"

#include "faults.h"
#include "scenario.h"

/* Gives the record a new version with the same contents. */
static void set_label(struct world *world) {
    if (world->cas.record.state != CAS_ABSENT) {
        world_count(world, STAT_FAULT_LABEL);
        cas_server_put(world, world->cas.record, "a label");
    }
}

/* This goes on after the faults have ended. */
static void keep_labelling(struct world *world, const struct message *message) {
    set_label(world);
    world_call(world, scenario_ttl_share(world, 10, 90), message->call, 0, 0);
}

void cas_faults_plan(struct world *world) {
    struct rng *rng = &world->rng;
    world->cas.kubernetes = rng_chance(rng, 500);
    world->cas.durable = rng_chance(rng, 150);
    for (int i = 0; i < world->plan.hosts; i++) {
        struct host *host = &world->hosts[i];
        host->watch_silent_until_ns = rng_chance(rng, 300) ? NEVER_NS : 0;
        if (world->cas.durable) {
            host->config.wait_floor_ns = 0;
        }
    }
    /* A conflict costs up to three round trips, which a slow store does not leave. */
    if (rng_chance(rng, 100) && world->plan.strain == STRAIN_NONE) {
        world_call(world, 0, keep_labelling, 0, 0);
    }
    if (rng_chance(rng, 300) && world->cas.kubernetes && !world->plan.calm) {
        cas_rival_start(world);
    }
}

static bool all_have_seen_more(const struct world *world, uint64_t token) {
    for (int i = 0; i < world->plan.hosts; i++) {
        if (world->hosts[i].running && world->hosts[i].cas.seen_token <= token) {
            return false;
        }
    }
    return true;
}

/* Restores the newest backup that is allowed, at least `age` changes back. */
static bool restore(struct world *world, unsigned age) {
    struct cas_server *server = &world->cas;
    bool idle = server->lease_until_ns <= world->now_ns;
    if (server->durable || server->rival.ttl_ns != 0) {
        return false;
    }
    for (; age <= server->backup_count && age <= BACKUPS_MAX; age++) {
        const struct cas_record *backup =
            &server->backups[(server->backup_count - age) % BACKUPS_MAX];
        if (backup->state != CAS_FOREIGN && (idle || all_have_seen_more(world, backup->token))) {
            world_count(world, idle ? STAT_FAULT_RESTORED : STAT_FAULT_RESTORED_LIVE);
            world->no_start_until_ns = server->lease_until_ns;
            cas_server_restore(world, backup);
            return true;
        }
    }
    return false;
}

static void remove_foreign(struct world *world, const struct message *) {
    if (world->cas.record.state == CAS_FOREIGN) {
        cas_server_put(world, (struct cas_record){.state = CAS_ABSENT}, "hand");
    }
}

bool cas_faults_lose(struct world *world, int kind) {
    const struct cas_record *old = &world->cas.record;
    bool rival_holds = old->state == CAS_HELD && !old->has_nonce;
    if (world->cas.durable || (world->cas.rival.ttl_ns != 0 && !rival_holds)) {
        return false;
    }
    struct cas_record record = {.state = CAS_ABSENT};
    switch (kind) {
    case 1: /* only the holder is cleared */
        record = (struct cas_record){.state = CAS_FREE, .token = old->token, .beat = old->beat};
        break;
    case 2:
        record.state = CAS_FREE;
        break;
    case 3:
        record.state = CAS_FOREIGN;
        world_call(world, scenario_ttl_share(world, 1, 150), remove_foreign, 0, 0);
        break;
    case 4:
        return restore(world, (unsigned)rng_between(&world->rng, 1, 8));
    default:
        break;
    }
    world_count(world,
                record.state == CAS_ABSENT ? STAT_FAULT_RECORD_DELETED : STAT_FAULT_RECORD_DAMAGED);
    cas_server_put(world, record, "hand");
    if (world->cas.creation.type == MESSAGE_REQUEST && rng_chance(&world->rng, 300)) {
        world_count(world, STAT_REQUESTS_TWICE); /* a late copy arrives just when it fits again */
        world->cas.creation.at_ns = world->now_ns + 1;
        world_push(world, &world->cas.creation);
    }
    return true;
}

static void go_down(struct world *world, int64_t time_ns) {
    world_count(world, STAT_FAULT_STORE_DOWN);
    world_trace(world, "  store: down for %lld ms", (long long)(time_ns / NS_PER_MS));
    world->store_down_until_ns = world->now_ns + time_ns;
}

static void restore_while_down(struct world *world, const struct message *message) {
    restore(world, (unsigned)message->number);
}

void cas_faults_random(struct world *world) {
    struct rng *rng = &world->rng;
    int64_t time_ns = scenario_ttl_share(world, 5, 200);
    int kind = rng_index(rng, 5);
    if (kind == 0) {
        set_label(world);
    } else if (kind == 1) {
        int host = rng_index(rng, world->plan.hosts);
        world_trace(world, "host %d: its watch falls silent", host);
        world->hosts[host].watch_silent_until_ns = world->now_ns + 2 * time_ns;
    } else {
        go_down(world, time_ns);
        if (kind > 2) {
            world_call(world, time_ns, restore_while_down, 0, (uint64_t)rng_between(rng, 1, 12));
        }
    }
}

static void restore_under_leader(struct world *world, const struct message *message) {
    struct host *leader = scenario_find_leader(world);
    if (!leader || !all_have_seen_more(world, leader->published.token - 1)) {
        scenario_again(world, message, world->plan.ttl_max_ns / 10);
        return;
    }
    faults_cut(world, leader, scenario_ttl_share(world, 0, 200));
    restore(world, 1);
    scenario_done(world);
}

static void stop_and_restore(struct world *world, const struct message *) {
    int64_t time_ns = scenario_ttl_share(world, 100, 120);
    go_down(world, time_ns);
    world_call(world, time_ns, restore_while_down, 0, (uint64_t)rng_between(&world->rng, 1, 4));
    scenario_done(world);
}

/* A host does not learn of its grant. Another one leads, and then a backup brings the grant back.
 */
static void hide_grant(struct world *world, const struct message *message) {
    for (int i = 0; i < world->plan.hosts; i++) {
        struct host *host = &world->hosts[i];
        if (host->op == OP_ACQUIRE && host->cas.lease.writes > 0) {
            int64_t time_ns = host->config.ttl_ns + scenario_ttl_share(world, 10, 60);
            faults_deafen(world, host, time_ns + world->plan.ttl_max_ns / 2);
            world_call(world, time_ns, stop_and_restore, 0, 0);
            return;
        }
    }
    scenario_again(world, message, 2 * NS_PER_MS);
}

void cas_scenario_restore(struct world *world, const struct message *message) {
    struct host *leader = scenario_find_leader(world);
    if (!leader) {
        scenario_again(world, message, world->plan.ttl_max_ns / 10);
        return;
    }
    if (rng_chance(&world->rng, 700)) {
        faults_leave(world, leader, rng_chance(&world->rng, 300));
    } else {
        faults_cut(world, leader, scenario_ttl_share(world, 100, 200));
    }
    if (rng_chance(&world->rng, 400)) {
        world_call(world, 0, hide_grant, 0, 0);
    } else {
        world_call(world, scenario_ttl_share(world, 80, 150), restore_under_leader, 0, 0);
    }
}
