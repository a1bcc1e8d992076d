#include "session.h"

#include "checks.h"
#include "host.h"
#include "network.h"
#include "past.h"

#include <string.h>

/* Closes the connection. The server notices unless the host is cut off. */
static void hang_up(struct world *world, struct host *host,
                    void (*end)(struct world *world, const struct message *)) {
    if (host->seat.session != 0 &&
        (host->cut_until_ns <= world->now_ns || world->plan.kind == KIND_KERNEL)) {
        int64_t way_ns = rng_between(&world->rng, world->network.min_ns, world->network.max_ns);
        if (rng_chance(&world->rng, world->network.slow) && world->plan.kind == KIND_SESSION) {
            way_ns = rng_between(&world->rng, way_ns, host->config.ttl_ns);
        }
        world_call(world, world->plan.kind == KIND_KERNEL ? 0 : way_ns, end, host->index,
                   host->seat.session);
    }
    host->seat = (struct sim_seat){.session = 0};
}

/* Delivers the message again at that time, unless it never comes. */
static void postpone(struct world *world, struct message message, int64_t at_ns) {
    message.at_ns = at_ns;
    if (at_ns != NEVER_NS) {
        world_push(world, &message);
    }
}

static void ended(struct world *world, const struct message *message) {
    int64_t hangs_ns = session_hangs_until(world, (unsigned)message->number);
    if (hangs_ns > world->now_ns) {
        postpone(world, *message, hangs_ns);
    } else {
        session_end(world, (unsigned)message->number);
    }
}

void session_host_stops(struct world *world, struct host *host) {
    hang_up(world, host, ended);
}

void session_lost(struct world *world, struct host *host) {
    bool held = host->seat.held;
    bool terminated = host->seat.terminated;
    world_trace(world, "host %d: its connection is gone%s", host->index,
                held ? ", and the lock with it" : "");
    hang_up(world, host, ended);
    if (held) {
        struct election_event event = {.type = EVENT_LOST};
        event.reply.outcome = OUTCOME_NO;
        event.reply.reason = REASON_STORE_UNREACHABLE;
        event.reply.sent = host_now(world, host);
        event.reply.terminated = terminated;
        event.reply.expires_in_ns = -1;
        host_event(world, host, &event);
    }
}

static void start_lease(const struct world *world, struct host *host) {
    host->op_sent = host_now(world, host);
    host->op_sent_at_ns = world->now_ns;
}

/* This probe only reads. So if renewals commit, the lease counts from before the write. */
static void send_confirm(struct world *world, struct host *host) {
    int stage = host->op_request.stage;
    if (!host->commits) {
        start_lease(world, host);
    }
    host->op_request.stage = STAGE_CONFIRM;
    network_send(world, host);
    host->op_request.stage = stage;
}

/* The probe had to wait for a message of another election. */
static void confirm_late(struct world *world, const struct message *message) {
    struct host *host = &world->hosts[message->host];
    if (host->op == OP_NONE || host->op_number != message->number) {
        return;
    }
    if (host_is_awake(world, host) && host->vm_paused_at_ns == 0) {
        send_confirm(world, host);
    } else {
        world_call(world, host->paused_until_ns + 1 - world->now_ns, confirm_late, host->index,
                   message->number);
    }
}

static void other_election_sends(struct world *world, const struct message *message) {
    const struct host *host = &world->hosts[message->host];
    if (host->seat.session != message->number || world->now_ns >= world->plan.chaos_until_ns) {
        return;
    }
    if (host_is_awake(world, host) && host->cut_until_ns <= world->now_ns) {
        session_use(world, host);
    }
    world_call(world, rng_between(&world->rng, 1, 2 * host->config.ttl_ns), other_election_sends,
               host->index, message->number);
}

static void send_stage(struct world *world, struct host *host, enum session_stage stage) {
    struct lock_request *request = &host->op_request;
    seat_prepare(&host->seat, request, stage);
    if (host->seat.silent_since_ns == 0) {
        host->seat.silent_since_ns = host_now(world, host).boot_ns;
    }
    network_send(world, host);
    bool slow = host_now(world, host).boot_ns - host->op_sent.boot_ns > host->config.ttl_ns / 12;
    if (session_is_of_row((int)stage)) {
        host->op_wrote = host_now(world, host);
    }
    if (seat_needs_confirm(stage, slow)) {
        start_lease(world, host);
        request->stage = STAGE_CONFIRM;
        if (world->plan.shared_sessions && rng_chance(&world->rng, 300)) {
            world_call(world, rng_between(&world->rng, 1, host->config.ttl_ns / 5), confirm_late,
                       host->index, host->op_number);
        } else {
            send_confirm(world, host);
        }
    }
}

void session_send(struct world *world, struct host *host) {
    if (host->seat.session == 0 && host->cut_until_ns <= world->now_ns &&
        world->store_down_until_ns <= world->now_ns) {
        host->seat.session = session_open(world, host);
        if (world->plan.shared_sessions) {
            world_call(world, 1, other_election_sends, host->index, host->seat.session);
        }
    }
    host->op_wrote = (struct instant){0, 0};
    host->op_row = (struct lock_row){.token = 0};
    if (host->seat.session != 0) {
        send_stage(world, host,
                   seat_first_stage(&host->seat, &host->op_request, host->config.session_lock));
    }
}

/* A statement checks the lock before it waits for the row, unless it has locked the row first. */
static void wait_for_row(struct world *world, struct message message) {
    struct lock_request *request = &message.body.request;
    const struct lock_key *key = &world->store.key;
    bool locks_first =
        request->stage == STAGE_MINT && world->hosts[request->host].config.session_lock;
    request->saw_lock = !locks_first && key->present && key->session == request->session;
    request->waited_on = world->servers;
    message.at_ns = world->commit.at_ns;
    world_push(world, &message);
}

/* A server that was replaced or restarted in the meantime confirms nothing. */
static void commit_ends(struct world *world, const struct message *message) {
    char server[SERVER_ID_MAX];
    struct message back = *message;
    model_store_name_server(&world->store, server);
    if (strcmp(server, back.body.reply.server) == 0) {
        back.type = MESSAGE_REPLY;
        network_reply(world, &back);
    }
}

static void send_reply(struct world *world, const struct lock_request *request,
                       struct message back) {
    int64_t commit_ns = session_commit_ends(world, request->session);
    if (commit_ns == world->now_ns || back.flag || !session_needs_commit(world, request)) {
        network_reply(world, &back);
        return;
    }
    world_count(world, STAT_COMMITS_HANG);
    world_trace(world, "  store: that commit hangs");
    back.type = MESSAGE_CALL;
    back.call = commit_ends;
    postpone(world, back, commit_ns);
}

void session_request(struct world *world, const struct message *message) {
    const struct lock_request *request = &message->body.request;
    const struct model_store *store = session_store(world, request->session);
    int64_t hangs_ns = session_hangs_until(world, request->session);
    if (request->waited_on != 0 && request->waited_on != world->servers) {
        return;
    }
    if (session_is_of_row(request->stage) && store != &world->store) {
        return; /* nobody ever sees a write on a replaced primary */
    }
    if (!session_is_of_row(request->stage) && hangs_ns > world->now_ns) {
        postpone(world, *message, hangs_ns);
        return;
    }
    if (session_is_of_row(request->stage) && session_is_committing(world)) {
        wait_for_row(world, *message);
        return;
    }
    struct message back = {.type = MESSAGE_REPLY,
                           .host = message->host,
                           .epoch = message->epoch,
                           .number = message->number,
                           .session = message->body.request.session,
                           .code = message->body.request.stage};
    struct key_result result;
    bool replica = world->store_replica_until_ns > world->now_ns;
    if (replica) {
        result = (struct key_result){.granted = false};
        result.reply.reason = REASON_STORE_REFUSED;
    } else if (!session_apply(world, &message->body.request, &result)) {
        back.flag = true; /* connection reset */
    }
    if (!replica && !back.flag) {
        network_trace_request(world, message, &result);
        checks_token_issued(world, &message->body.request, &result);
        past_note(world);
        if (result.released) {
            network_publish(world, result.clean);
        }
    }
    const struct lock_key *key = &store->key;
    unsigned session = message->body.request.session;
    back.life = key->present && key->session == session
                    ? session
                    : 0; /* whether this session holds the lock */
    back.body.reply = result.reply;
    send_reply(world, request, back);
    if (request->stage == world->doomed_stage && request->stage != STAGE_OVER) {
        world->doomed_stage = STAGE_OVER;
        world_call(world, rng_between(&world->rng, 1, 20 * NS_PER_MS), ended, message->host,
                   session);
    }
}

static struct seat_reply seat_reply_of(const struct message *message, struct store_reply *reply) {
    return (struct seat_reply){.stage = (enum session_stage)message->code,
                               .session = message->session,
                               .holds = message->life != 0,
                               .reply = reply};
}

void session_learn(struct host *host, const struct message *message) {
    struct store_reply reply = message->body.reply;
    struct seat_reply late = seat_reply_of(message, &reply);
    seat_learn(&host->seat, &late);
}

bool session_reply(struct world *world, struct host *host, struct message *message) {
    struct store_reply *reply = &message->body.reply;
    if (message->flag) {
        session_lost(world, host);
        *reply = (struct store_reply){.outcome = OUTCOME_UNSURE, .reason = REASON_STORE_REFUSED};
        return true;
    }
    host->seat.silent_since_ns = 0;
    struct seat_reply current = seat_reply_of(message, reply);
    struct seat_step step = seat_replied(&host->seat, &host->op_request, &host->op_row, &current);
    if (step.next != STAGE_OVER) {
        send_stage(world, host, step.next);
    }
    reply->wrote = host->op_wrote;
    return step.done;
}

/* Closing the connection releases the lock, so wait until no lease can be running. */
void session_timeout(struct world *world, struct host *host) {
    struct sim_seat *seat = &host->seat;
    int64_t dead_ns = seat->held ? host->config.ttl_ns : host->config.ttl_ns / 3;
    if (seat->session != 0 && seat->silent_since_ns != 0 &&
        host_now(world, host).boot_ns - seat->silent_since_ns >= dead_ns) {
        session_lost(world, host);
    }
}
