/*
 * The election of client-go. It polls, takes a record that is free or has not changed for its ttl,
 * and leaves gavel's token and beat as they are. It disappears when the faults end.
 */
#include "cas.h"

#include "checks.h"

enum rival_write { RIVAL_HOLDS, RIVAL_RELEASES };

static void rival_poll(struct world *world, const struct message *message);

static void rival_write(struct world *world, const struct message *message) {
    struct cas_rival *rival = &world->cas.rival;
    const struct cas_record *old = &world->cas.record;
    bool holds = message->number == RIVAL_HOLDS;
    bool stalls = !holds || rng_chance(&world->rng, 80);
    world_call(world, stalls ? rng_between(&world->rng, 0, 3 * rival->ttl_ns) : rival->ttl_ns / 4,
               rival_poll, 0, 0);
    if (!cas_server_matches(world, &rival->seen)) {
        return;
    }
    struct cas_record record = {.state = CAS_HELD,
                                .token = old->token,
                                .ttl_ns = rival->ttl_ns,
                                .beat = old->beat,
                                .digest = (uint64_t)world->now_ns};
    if (!holds) { /* a store may not be able to tell this from an edit by hand */
        record.state = old->token != 0 && rng_chance(&world->rng, 500) ? CAS_RELEASED : CAS_FREE;
    } else if (old->has_nonce) {
        world_count(world, STAT_RIVAL_TAKEOVERS);
    }
    cas_server_put(world, record, "the rival");
    if (holds) {
        rival->leads_until_ns = rival->sent_ns + rival->ttl_ns * 4 / 5;
        checks_rival(world);
    }
}

static void rival_poll(struct world *world, const struct message *message) {
    struct cas_rival *rival = &world->cas.rival;
    const struct cas_record *record = &world->cas.record;
    if (world->now_ns >= world->plan.chaos_until_ns) {
        return;
    }
    struct cas_condition current = cas_condition_of(record);
    if (current.contents != rival->seen.contents) {
        rival->changed_ns = world->now_ns;
    }
    rival->seen = current;
    bool held = record->state == CAS_HELD || record->state == CAS_WAITING;
    if (record->state == CAS_FOREIGN ||
        (held && record->has_nonce && world->now_ns < rival->changed_ns + record->ttl_ns)) {
        world_call(world, rival->ttl_ns / 8, message->call, 0, 0);
        return;
    }
    bool releases = held && !record->has_nonce && rng_chance(&world->rng, 80);
    if (releases) {
        rival->leads_until_ns = 0;
    }
    rival->sent_ns = world->now_ns;
    int64_t max_ns = rng_chance(&world->rng, 50) ? 2 * rival->ttl_ns : world->network.max_ns;
    world_call(world, rng_between(&world->rng, 1, max_ns), rival_write, 0,
               releases ? RIVAL_RELEASES : RIVAL_HOLDS);
}

void cas_rival_start(struct world *world) {
    int64_t ttl_ns = world->plan.ttl_max_ns;
    world->cas.rival.ttl_ns = rng_between(&world->rng, ttl_ns / 2, ttl_ns);
    world_call(world, rng_between(&world->rng, 0, ttl_ns), rival_poll, 0, 0);
}
