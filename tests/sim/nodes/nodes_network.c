/* The way of a request to its node and back. Its fate is chosen when it is sent. */
#include "nodes_world.h"

#include "base/memory.h"
#include "store/redis/locks_records/cell_script.h"
#include "store/redis/locks_records/lock_script.h"

#include <stdlib.h>
#include <string.h>

struct packet {
    struct host *host;
    struct fanout_request *request; /* NULL: no reply will arrive */
    bool is_batch;
    int64_t replied_ns;
    struct store_event reply;
    char command[];
};

static int64_t one_way_ns(void) {
    return world.weather == WEATHER_STORY ? NS_PER_MS
                                          : rng_between(&world.rng, world.way_ns / 8, world.way_ns);
}

static void on_reply(const struct event *event) {
    const struct packet *packet = event->data;
    fanout_reply(packet->request, &packet->reply, host_now(event->host).boot_ns);
}

/* The reply is a failure until the caller changes it. */
static struct store_reply *post_reply(struct host *host, struct fanout_request *request,
                                      int64_t at_ns) {
    struct packet *packet = memory_zeroed(1, sizeof *packet);
    packet->request = request;
    packet->reply.reply.outcome = OUTCOME_UNSURE;
    post((struct event){
        .at_ns = at_ns, .call = on_reply, .host = host, .life = host->life, .data = packet});
    return &packet->reply.reply;
}

static const struct redis_codec *codec_of(const struct fanout_request *request) {
    return request->is_batch ? &redis_cells_codec : &redis_votes_codec;
}

static struct store_call call_of(struct fanout_request *request) {
    return request->is_batch ? (struct store_call){.batch = &request->records.batch}
                             : (struct store_call){.step = &request->locks.step};
}

static void on_arrival(const struct event *event) {
    const struct packet *packet = event->data;
    struct fanout_request *request = packet->request;
    TRACE("%s reaches node %d%s", packet->host->name, event->index,
          request == nullptr ? ", without a reply" : "");
    const redisReply *raw = server_run(event->index, packet->is_batch, packet->command);
    if (request == nullptr || packet->host->life != event->life) {
        return;
    }
    struct store_reply *reply = post_reply(packet->host, request, packet->replied_ns);
    if (raw == nullptr) {
        reply->reason = REASON_STORE_REFUSED;
        return;
    }
    struct store_call call = call_of(request);
    struct store_event parsed = {};
    bool valid = codec_of(request)->parse(&(struct redis_shared){}, &call, raw, &parsed);
    *reply = parsed.reply;
    if (!valid) {
        violate("a reply of node %d is not valid", event->index);
    } else if (!request->is_batch) {
        request->locks.step.result.wakes = true;
    }
}

static struct packet *post_request(struct host *host, struct fanout_request *request,
                                   int64_t at_ns) {
    static const char *const elections[] = {"e"};
    struct store_setup setup = {.namespace_ = "n", .identity = host->name, .elections = elections};
    struct redis_shared shared = {.setup = &setup, .node_list = host->list.all};
    struct store_call call = call_of(request);
    struct redis_command command = codec_of(request)->format(&shared, &call, false);
    struct packet *packet = memory_zeroed(1, sizeof *packet + command.size + 1);
    packet->host = host;
    packet->is_batch = request->is_batch;
    memcpy(packet->command, command.bytes, command.size);
    redisFreeCommand(command.bytes);
    post((struct event){.at_ns = at_ns,
                        .call = on_arrival,
                        .life = host->life,
                        .index = host->first_node + (int)request->node,
                        .data = packet});
    return packet;
}

void network_send(void *context, struct fanout_request *request) {
    struct host *host = context;
    const struct node *node = &world.nodes[host->first_node + (int)request->node];
    struct link *link = &host->links[node - world.nodes];
    enum link_state state = world.now_ns < node->down_ns ? LINK_REFUSES : link->state;
    int64_t timeout_ns = world.now_ns + (request->is_batch ? request->records.batch.timeout_ns
                                                           : request->locks.step.timeout_ns);
    if (chance(world.mishaps)) {
        state = (enum link_state)rng_between(&world.rng, LINK_REFUSES, LINK_DROPS_REPLIES);
    }
    if (chance(world.mishaps)) {
        post_request(host, request, world.now_ns + random_ns(0, chance(500) ? 100 : 20000));
    }
    if (state == LINK_REFUSES || state == LINK_DROPS) {
        post_reply(host, request, state == LINK_DROPS ? timeout_ns : world.now_ns + NS_PER_MS);
        return;
    }
    int64_t arrival_ns = max_i64(world.now_ns, node->frozen_ns) + link->extra_ns + one_way_ns();
    link->arrival_ns = arrival_ns = max_i64(arrival_ns, link->arrival_ns);
    link->replied_ns = max_i64(arrival_ns + link->back_ns + one_way_ns(), link->replied_ns);
    int64_t late_ns = chance(world.mishaps) ? random_ns(0, 7000) : 0;
    struct packet *packet = post_request(host, request, arrival_ns + (chance(700) ? late_ns : 0));
    packet->replied_ns = link->replied_ns + late_ns;
    if (state == LINK_UP && packet->replied_ns < timeout_ns) {
        packet->request = request;
    } else if (state == LINK_RESETS) {
        post_reply(host, request, packet->replied_ns);
    } else {
        post_reply(host, request, timeout_ns);
    }
}

static void on_turn(const struct event *event) {
    replication_turn(&event->host->replication, (size_t)event->index, event->number, event->data);
}

void network_publish(int node, const char *text) {
    char *name;
    uint64_t session = strtoull(text, &name, 16);
    for (struct host *host = world.hosts; host < world.hosts + world.host_count; host++) {
        if (host->session.safety.id == session && host->links[node].state == LINK_UP) {
            post((struct event){.at_ns = world.now_ns + one_way_ns(),
                                .call = on_turn,
                                .host = host,
                                .life = host->life,
                                .index = node - host->first_node,
                                .number = session,
                                .data = memory_text(name + 1)});
        }
    }
}
