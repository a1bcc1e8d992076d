/* The store of a cell: the models of Redis and PostgreSQL, their sessions, and the records. */
#include "map_world.h"

void map_server_hang_up(struct map_replica *replica) {
    struct lock_key *key = &replica->world->store.key;
    if (replica->world->cell->postgres && key->session == replica->link.session) {
        key->present = false;
    }
    replica->link.session = 0;
}

int64_t map_server_idle_ns(const struct map_replica *replica) {
    if (!replica->world->cell->postgres || replica->link.session == 0) {
        return NEVER_NS;
    }
    return replica->link.heard_ns + MAP_TTL_NS + MAP_MARGIN_NS;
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
        replica->link.heard_ns = now_ns;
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

void map_server_receive(struct map_replica *replica, const struct map_packet *packet) {
    struct map_link *link = &replica->link;
    int64_t now_ns = replica->world->now.boot_ns;
    if (packet->type == PACKET_OPEN && now_ns >= link->refused_until_ns) {
        link->session = packet->connection;
        link->heard_ns = now_ns;
        respond(replica, packet, PACKET_OPEN);
    } else if (packet->connection != link->session) {
        respond(replica, packet, PACKET_CLOSE);
    } else if (packet->type == PACKET_CLOSE) {
        map_server_hang_up(replica);
    } else if (packet->type == PACKET_LOCK) {
        execute_request(replica, packet);
    } else if (packet->number == link->batch.number) { /* a batch that has timed out is dropped */
        execute_batch(replica);
        respond(replica, packet, PACKET_BATCH);
    }
}
