#include "cas.h"

#include "checks.h"
#include "network.h"

#include <string.h>

bool cas_server_matches(const struct world *world, const struct cas_condition *condition) {
    return model_cas_matches(&world->cas.record, condition, world->cas.kubernetes);
}

static void trace_record(const struct world *world, const char *by) {
    static const char *const states[] = {"absent", "free",     "waiting",
                                         "held",   "released", "foreign"};
    const struct cas_record *record = &world->cas.record;
    world_trace(world, "  store: %s by %s, nonce %02x%02x, token %llu, ttl %lld ms, version %llu",
                states[record->state], by, record->nonce[0], record->nonce[1],
                (unsigned long long)record->token, (long long)(record->ttl_ns / NS_PER_MS),
                (unsigned long long)model_cas_revision(record->version));
}

/* Events may be lost, late and out of order, as they are across reconnects. */
static void notify_watches(struct world *world) {
    struct message message = {.type = MESSAGE_WAKE, .body.cas.record = world->cas.record};
    for (int i = 0; i < world->plan.hosts; i++) {
        const struct host *host = &world->hosts[i];
        if (host->running && host->watch_silent_until_ns <= world->now_ns &&
            !rng_chance(&world->rng, world->network.wake_lost)) {
            message.at_ns = world->now_ns + network_travel_ns(world, host, true);
            message.host = i;
            message.epoch = host->epoch;
            world_push(world, &message);
        }
    }
}

void cas_server_put(struct world *world, struct cas_record record, const char *by) {
    struct cas_server *server = &world->cas;
    server->backups[server->backup_count++ % BACKUPS_MAX] = server->record;
    model_cas_put(&server->record, record, &server->revision);
    trace_record(world, by);
    notify_watches(world);
}

void cas_server_restore(struct world *world, const struct cas_record *backup) {
    world->cas.record = *backup;
    if (!world->cas.kubernetes) {
        world->cas.revision =
            model_cas_revision(backup->version); /* the next ones are issued a second time */
    }
    world->cas.creation = (struct message){.at_ns = 0};
    queue_drop(&world->queue, MESSAGE_REQUEST);
    trace_record(world, "a restore");
}

static void apply(struct world *world, const struct message *message) {
    const struct host *host = &world->hosts[message->host];
    const struct cas_record *old = &world->cas.record;
    const struct cas_record *record = &message->body.cas.record;
    if (old->state == CAS_FOREIGN) {
        world_violation(world, "host %d overwrites a record with another purpose", host->index);
    }
    if (host->op == OP_NONE || message->number != host->op_number) {
        world_count(world, STAT_WRITES_LATE);
    }
    bool granted = memcmp(old->nonce, record->nonce, NONCE_BYTES) != 0;
    if (granted) {
        world_count(world, STAT_GRANTS);
    }
    if (granted || record->token != old->token) {
        checks_token_minted(world, record->nonce, record->token, old->token,
                            message->body.cas.min_token);
    }
    if (old->state == CAS_ABSENT) {
        world->cas.creation = *message;
    }
    cas_server_put(world, *record, host->identity);
    world->cas.lease_until_ns = world->now_ns + world->plan.ttl_max_ns;
}

void cas_server_request(struct world *world, const struct message *message) {
    struct message reply = *message;
    struct cas_message *body = &reply.body.cas;
    body->written = body->write && cas_server_matches(world, &body->condition);
    if (body->written) {
        apply(world, message);
    } else if (body->write) {
        world_count(world, STAT_CONFLICTS);
    }
    reply.type = MESSAGE_REPLY;
    body->record = world->cas.record;
    network_reply(world, &reply);
}
