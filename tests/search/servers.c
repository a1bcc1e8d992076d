#include "servers.h"

#include "choices.h"
#include "story.h"

#include <assert.h>
#include <string.h>

static bool is_postgres(void) {
    return scope.store == &postgres_model;
}

/* On PostgreSQL, the lock ends with the sessions. */
static void replace_server(struct world *world, int node) {
    unsigned id = scope.hidden ? 0 : world_new_number(world);
    world->nodes[node].server = (struct server_id){id, id};
    if (is_postgres()) {
        memset(world->sessions, 0, sizeof world->sessions);
        world->nodes[node].key.present = false;
    }
}

void servers_start(struct world *world) {
    for (int node = 0; node < scope.store->nodes; node++) {
        replace_server(world, node);
        if (!scope.empty) {
            world->nodes[node].record = (struct lock_record){.present = true,
                                                             .complete = true,
                                                             .clean = true,
                                                             .token = FIRST_TOKEN,
                                                             .ttl_ns = TTL_NS,
                                                             .server = world->nodes[node].server};
        }
    }
}

const char *servers_describe(const struct lock_request *request, const struct key_result *result) {
    const struct store_reply *reply = &result->reply;
    if (reply->outcome == OUTCOME_UNSURE) {
        return "no, its session doesn't hold the lock";
    }
    if (reply->outcome == OUTCOME_NO) {
        return reply->held ? "the lock is held" : "the lock is free";
    }
    if (result->granted && reply->prior == PRIOR_CLEAN) {
        return "granted, after a clean mark";
    }
    if (result->granted) {
        return reply->prior == PRIOR_END ? "granted, in place of the last lease"
                                         : "granted, without a proof";
    }
    return request->op == OP_RELEASE && result->clean ? "yes, with the clean mark" : "yes";
}

/* --- Moves ------------------------------------------------------------------------------------ */

static void flush(struct world *world, int, int node) {
    world->nodes[node].record = (struct lock_record){.present = false};
    if (is_postgres()) {
        TELL("the election's row is deleted");
    } else {
        TELL("%s is flushed", server_name(node));
        world->nodes[node].key.present = false;
    }
}

static void restart(struct world *world, int, int node) {
    bool empty = choose(2) == 1;
    TELL("%s restarts %s its data", server_name(node), empty ? "without" : "with");
    if (empty) {
        world->nodes[node].key.present = false;
        world->nodes[node].record = (struct lock_record){.present = false};
    }
    replace_server(world, node);
}

/* The fault is paid for here, and `use` is which one it will be. */
static void take_backup(struct world *world, int use, int node) {
    TELL("a copy of the data of %s is made", server_name(node));
    struct backup *backup = &world->backups[world->backup_count++];
    *backup = (struct backup){.use = (enum fault)use,
                              .node = node,
                              .record = world->nodes[node].record,
                              .cas = world->record};
    if (!is_postgres()) {
        backup->key = world->nodes[node].key;
    }
}

const char *servers_backup_name(const struct world *world, int at) {
    static const char *const names[BACKUPS_MAX] = {"the first copy", "the second copy",
                                                   "the third copy"};
    assert(at >= 0 && at < BACKUPS_MAX);
    return world->backup_count == 1 ? "the copy" : names[at];
}

struct backup servers_use_backup(struct world *world, int at) {
    struct backup backup = world->backups[at];
    world->backup_count--;
    for (int i = at; i < world->backup_count; i++) {
        world->backups[i] = world->backups[i + 1];
    }
    return backup;
}

static void restore(struct world *world, int, int at) {
    const char *name = servers_backup_name(world, at);
    struct backup backup = servers_use_backup(world, at);
    int node = backup.node;
    struct model_store *server = &world->nodes[node];
    server->record = backup.record;
    if (is_postgres()) {
        world->activity = world_new_number(world); /* the row may name another session */
    } else {
        server->key = backup.key;
    }
    if (backup.use == FAULT_FAILOVER) {
        TELL("a new server with %s replaces %s", name, server_name(node));
        replace_server(world, node);
    } else {
        TELL("%s is restored on %s, while it runs", name, server_name(node));
        if (is_postgres()) {
            server->record.revision = world_new_number(world);
        }
    }
}

static void step_clock(struct world *world, int node, int64_t step_ns) {
    TELL("the clock of %s steps by %+.1f s", server_name(node), (double)step_ns / 1e9);
    world->nodes[node].clock.value_ns += step_ns;
}

/* A Redis replica has its own clock, which need not step. The model has only one clock for both, so
 * the times in the replica's copy move with it instead. */
static void spare_replicas(struct world *world, int node, int64_t step_ns) {
    for (int at = 0; at < world->backup_count; at++) {
        struct backup *backup = &world->backups[at];
        if (backup->node == node && backup->use == FAULT_FAILOVER && backup->key.present &&
            choose(2) == 1) {
            TELL("the clock of the server with %s doesn't", servers_backup_name(world, at));
            backup->key.expires_ms += step_ns / NS_PER_MS;
            backup->record.end_us += backup->record.present ? step_ns / NS_PER_US : 0;
        }
    }
}

static void step_forward(struct world *world, int, int node) {
    int64_t step_ns = choose(2) == 0 ? tick_ns() : scope.grid * tick_ns();
    step_clock(world, node, step_ns);
    spare_replicas(world, node, step_ns);
}

static void step_back(struct world *world, int, int node) {
    step_clock(world, node, -scope.grid * tick_ns());
}

void servers_offer_backups(struct moves *moves, int node) {
    if (moves->world->backup_count == scope.backups) {
        return;
    }
    offer(moves, FAULT_FAILOVER, take_backup, FAULT_FAILOVER, node);
    offer(moves, FAULT_ROLLBACK, take_backup, FAULT_ROLLBACK, node);
    if (!moves->world->nodes[node].record.clean) {
        offer(moves, FAULT_DUMP, take_backup, FAULT_DUMP, node);
    }
}

void servers_offer_moves(struct moves *moves, int node) {
    const struct world *world = moves->world;
    if (world->nodes[node].record.present || world->nodes[node].key.present) {
        offer(moves, FAULT_FLUSH, flush, 0, node);
    }
    offer(moves, FAULT_RESTART, restart, 0, node);
    offer(moves, FAULT_STEP, step_forward, 0, node);
    offer(moves, FAULT_BACK, step_back, 0, node);
    servers_offer_backups(moves, node);
    for (int at = 0; at < world->backup_count; at++) {
        if (world->backups[at].node == node) {
            offer(moves, FREE, restore, 0, at);
        }
    }
}
