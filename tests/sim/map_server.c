/* The store of a cell: the models of Redis and PostgreSQL, their sessions, and the records. */
#include "map_world.h"

static void free_lock_of(struct map_world *world, unsigned session) {
    if (world->cell->postgres && world->store.key.session == session) {
        world->store.key.present = false;
    }
}

/* A backend whose commit hangs has no timeout, and doesn't notice that its client is gone. */
static bool is_busy(const struct map_link *link, unsigned session) {
    return session != 0 && link->hung[BACKEND_LEASE].connection == session;
}

void map_server_hang_up(struct map_replica *replica) {
    if (!is_busy(&replica->link, replica->link.session)) {
        free_lock_of(replica->world, replica->link.session);
    }
    replica->link.session = 0;
}

static int64_t idle_ns(const struct map_replica *replica) {
    const struct map_link *link = &replica->link;
    if (!replica->world->cell->postgres || link->session == 0 || is_busy(link, link->session)) {
        return NEVER_NS;
    }
    return link->idle_since_ns + MAP_TTL_NS + MAP_MARGIN_NS;
}

static struct map_packet *respond(struct map_replica *replica, const struct map_packet *packet,
                                  enum map_packet_type type) {
    struct map_packet *reply = map_send(replica, &replica->link.down, type, packet->connection);
    reply->number = packet->number;
    return reply;
}

static void publish_release(struct map_world *world, bool clean) {
    for (int i = 0; i < world->replica_count; i++) {
        struct map_link *link = &world->replicas[i].link;
        if (link->session != 0) {
            map_send(&world->replicas[i], &link->down, PACKET_WAKE, link->session)->clean = clean;
        }
    }
}

/* The last message of the session that wrote the row; 0: that session is gone. */
static int64_t holder_activity(const struct map_world *world) {
    for (int i = 0; i < world->replica_count; i++) {
        const struct map_link *link = &world->replicas[i].link;
        if (is_busy(link, world->store.record.session)) {
            return link->hung_since_ns;
        }
        if (link->session != 0 && link->session == world->store.record.session) {
            return link->heard_ns;
        }
    }
    return 0;
}

static void execute_request(struct map_replica *replica, const struct map_packet *packet) {
    struct map_world *world = replica->world;
    struct model_store *store = &world->store;
    const struct lock_request *request = &packet->body.request;
    int64_t now_ns = world->now.boot_ns;
    struct key_result result;
    if (!world->cell->postgres) {
        model_store_apply(store, request, now_ns, &result);
    } else if (model_session_apply(store, &store->record, request, now_ns, holder_activity(world),
                                   &result)) {
        store->record.revision = result.reply.revision = ++world->numbers;
    }
    if (!session_is_of_row(request->stage)) { /* the row has a connection of its own */
        replica->link.idle_since_ns = now_ns;
    }
    struct map_packet *reply = respond(replica, packet, PACKET_LOCK);
    reply->stage = request->stage;
    reply->holds = store->key.present && store->key.session == packet->connection;
    reply->body.reply = result.reply;
    if (result.released) {
        publish_release(world, result.clean);
    }
}

static void execute_batch(struct map_replica *replica) {
    struct map_world *world = replica->world;
    for (size_t i = 0; i < replica->batch.count; i++) {
        struct store_record *record = &replica->batch.records[i];
        const char *own_text = record->text;
        record->text = kept_text(&world->kept, own_text); /* it may outlive the batch */
        cells_apply(&world->records, record);
        record->text = own_text;
    }
}

static void execute(struct map_replica *replica, const struct map_packet *packet) {
    if (packet->type == PACKET_LOCK) {
        execute_request(replica, packet);
    } else if (packet->number == replica->link.batch.number) { /* or it has timed out */
        execute_batch(replica);
        respond(replica, packet, PACKET_BATCH);
    }
}

static bool commits(const struct map_replica *replica, const struct map_packet *packet) {
    if (packet->type == PACKET_LOCK) {
        const struct lock_request *request = &packet->body.request;
        return session_is_of_row(request->stage) ||
               (request->stage == STAGE_PROBE && request->token != 0);
    }
    bool writes = false;
    for (size_t i = 0; i < replica->batch.count; i++) {
        writes |= replica->batch.records[i].replace;
    }
    return writes;
}

/* Nobody sees a write before its commit ends, so it is executed only then. */
static void hang(struct map_replica *replica, struct map_packet packet) {
    struct map_world *world = replica->world;
    struct map_link *link = &replica->link;
    const struct lock_key *key = &world->store.key;
    enum map_backend backend = BACKEND_RECORDS;
    packet.at_ns = world->commits_hang_until_ns;
    if (packet.type == PACKET_LOCK && session_is_of_row(packet.body.request.stage)) {
        backend = BACKEND_ROW;
        packet.body.request.saw_lock = key->present && key->session == packet.connection;
        if (world->cell->situation->replicated) {
            /* The sidecar's cancel request ends a wait for a standby, but none for the disk. */
            packet.at_ns = min_i64(packet.at_ns, world->now.boot_ns + MAP_SILENCE_NS);
        }
    } else if (packet.type == PACKET_LOCK) {
        backend = BACKEND_LEASE;
        link->hung_since_ns = world->now.boot_ns;
    }
    link->hung[backend] = packet;
}

int64_t map_server_due_ns(const struct map_replica *replica) {
    int64_t due_ns = idle_ns(replica);
    for (enum map_backend i = 0; i < BACKEND_COUNT; i++) {
        if (map_hangs(&replica->link, i)) {
            due_ns = min_i64(due_ns, replica->link.hung[i].at_ns);
        }
    }
    return due_ns;
}

void map_server_step(struct map_replica *replica) {
    struct map_link *link = &replica->link;
    int64_t now_ns = replica->world->now.boot_ns;
    if (idle_ns(replica) <= now_ns) {
        map_send(replica, &link->down, PACKET_CLOSE, link->session);
        map_server_hang_up(replica);
    }
    for (enum map_backend i = 0; i < BACKEND_COUNT; i++) {
        if (!map_hangs(link, i) || link->hung[i].at_ns > now_ns) {
            continue;
        }
        if (i == BACKEND_LEASE && link->hung[i].connection != link->session) {
            free_lock_of(replica->world, link->hung[i].connection);
        } else {
            execute(replica, &link->hung[i]);
        }
        link->hung[i].connection = 0;
    }
}

void map_server_receive(struct map_replica *replica, const struct map_packet *packet) {
    struct map_link *link = &replica->link;
    int64_t now_ns = replica->world->now.boot_ns;
    if (packet->type == PACKET_LOCK && packet->connection == link->session &&
        !session_is_of_row(packet->body.request.stage)) {
        link->heard_ns = now_ns;
    }
    if (packet->type == PACKET_OPEN && now_ns >= link->refused_until_ns) {
        link->session = packet->connection;
        link->heard_ns = link->idle_since_ns = now_ns;
        respond(replica, packet, PACKET_OPEN);
    } else if (packet->connection != link->session) {
        respond(replica, packet, PACKET_CLOSE);
    } else if (packet->type == PACKET_CLOSE) {
        map_server_hang_up(replica);
    } else if (now_ns < replica->world->commits_hang_until_ns && commits(replica, packet)) {
        hang(replica, *packet);
    } else {
        execute(replica, packet);
    }
}
