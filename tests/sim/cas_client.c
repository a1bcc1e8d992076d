#include "cas.h"

#include "host.h"
#include "network.h"

constexpr int REQUESTS_MAX = 60; /* per ttl; retries after errors alone make up to 25 */

void cas_client_start(struct host *host) {
    host->cas =
        (struct cas_client){.config = {.identity = host->identity, .ttl_ns = host->config.ttl_ns},
                            .lease = {.config = &host->cas.config}};
}

static void check_rate(struct world *world, struct host *host) {
    struct cas_client *client = &host->cas;
    if (world->now_ns - client->requests_since_ns > host->config.ttl_ns) {
        client->requests_since_ns = world->now_ns;
        client->requests = 0;
    }
    if (++client->requests > REQUESTS_MAX) {
        world_violation(world, "host %d floods the server with requests", host->index);
    }
}

/* Replaces the earlier timer. */
static void start_timer(struct world *world, struct host *host, int64_t at_ns) {
    struct cas_client *client = &host->cas;
    client->timer_ns = at_ns < client->deadline_ns ? at_ns : client->deadline_ns;
    int64_t true_ns = sim_clock_reach(&host->boot, client->timer_ns);
    world_push(world, &(struct message){.type = MESSAGE_TIMEOUT,
                                        .at_ns = true_ns > world->now_ns ? true_ns : world->now_ns,
                                        .host = host->index,
                                        .epoch = host->epoch,
                                        .number = host->op_number,
                                        .body.cas.sent_ns = client->timer_ns});
}

/* As in net/rest.c, an overdue request is sent again while its earlier attempts go on. */
static void attempt(struct world *world, struct host *host) {
    struct cas_client *client = &host->cas;
    const struct store_request *request = &client->lease.request;
    int64_t now_ns = host_now(world, host).boot_ns;
    start_timer(world, host,
                patience_ends_ns(&client->patience, request->patience_ns, request->op != OP_ACQUIRE,
                                 now_ns, client->deadline_ns));
    if (now_ns >= client->deadline_ns ||
        (client->attempts > 0 && !cas_is_pressing(&client->lease))) {
        return;
    }
    check_rate(world, host);
    client->attempts++;
    client->request.sent_ns = now_ns;
    network_transmit(world, host,
                     &(struct message){.type = MESSAGE_REQUEST,
                                       .host = host->index,
                                       .epoch = host->epoch,
                                       .number = host->op_number,
                                       .code = client->exchange,
                                       .body.cas = client->request});
}

/* Sends a read, or a write of `record`. */
static void send(struct world *world, struct host *host, const struct cas_record *record) {
    struct cas_client *client = &host->cas;
    struct instant now = host_now(world, host);
    client->exchange++;
    client->attempts = 0;
    client->conflict = false;
    client->request = (struct cas_message){.sent_ns = now.boot_ns};
    if (record) {
        uint64_t clock_ms = (uint64_t)(now.real_ns / NS_PER_MS);
        struct cas_message *body = &client->request;
        body->write = true;
        body->record = *record;
        body->condition = cas_condition_of(&client->lease.record);
        body->min_token = clock_ms > client->seen_token ? clock_ms : client->seen_token + 1;
        client->write = *body;
    }
    attempt(world, host);
}

/* `written`: the server has just shown our last write. */
static void answer(struct world *world, struct host *host, const struct store_reply *reply,
                   bool written) {
    bool extends = reply->outcome == OUTCOME_YES && host->op != OP_RELEASE;
    if (extends && (!written || reply->sent.boot_ns > host->cas.write.sent_ns)) {
        world_violation(world, "P1: the lease of host %d does not count from a confirmed write",
                        host->index);
    }
    host->op = OP_NONE;
    host_event(world, host, &(struct election_event){.type = EVENT_REPLY, .reply = *reply});
}

void cas_client_submit(struct world *world, struct host *host,
                       const struct store_request *request) {
    host->op_sent = host_now(world, host);
    struct cas_action action = cas_submit(&host->cas.lease, request, host->op_sent);
    struct message message = {.host = host->index, .epoch = host->epoch, .number = host->op_number};
    if (action.type == CAS_REPLY) { /* stores never reply synchronously */
        world_count(world, STAT_POLLS_SAVED);
        message.type = MESSAGE_SEND;
        message.at_ns = world->now_ns + NS_PER_US;
        message.body.reply = action.reply;
        world_push(world, &message);
        return;
    }
    bool refused = world->store_down_until_ns > world->now_ns && rng_chance(&world->rng, 500);
    host->cas.deadline_ns = host->op_sent.boot_ns + (refused ? NS_PER_MS : request->timeout_ns);
    send(world, host, action.type == CAS_WRITE ? &action.record : nullptr);
}

static void on_timer(struct world *world, struct host *host) {
    struct cas_client *client = &host->cas;
    bool withdrawn = client->request.write && cas_is_pressing(&client->lease) &&
                     cas_write_is_obsolete(&client->lease);
    if (client->timer_ns == client->deadline_ns) {
        world_count(world, STAT_TIMEOUTS);
        struct cas_action action = cas_failed(&client->lease, REASON_STORE_UNREACHABLE);
        action.reply.overloaded = patience_ns(&client->patience, 0, host_now(world, host).boot_ns) >
                                  client->lease.request.patience_ns;
        answer(world, host, &action.reply, false);
    } else if (client->conflict || withdrawn) {
        send(world, host, nullptr);
    } else {
        attempt(world, host);
    }
}

/* On Kubernetes it does not show the current record. A copy's success may be on its way. */
static void on_conflict(struct world *world, struct host *host) {
    struct cas_client *client = &host->cas;
    int64_t took_ns = client->patience.took_ns, max_ns = client->lease.request.patience_ns;
    if (--client->attempts == 0) {
        send(world, host, nullptr);
    } else if (!client->conflict) {
        client->conflict = true;
        start_timer(world, host,
                    client->patience.replied_ns + (took_ns < max_ns ? took_ns : max_ns));
    }
}

static void on_reply(struct world *world, struct host *host, const struct cas_message *body) {
    struct cas_client *client = &host->cas;
    patience_replied(&client->patience, body->sent_ns, host_now(world, host).boot_ns);
    if (body->write && !body->written && world->cas.kubernetes) {
        on_conflict(world, host);
        return;
    }
    if (body->record.token > client->seen_token) {
        client->seen_token = body->record.token;
    }
    struct cas_action action =
        cas_answered(&client->lease, &body->record, body->written, host_now(world, host));
    if (action.type == CAS_REPLY) {
        answer(world, host, &action.reply,
               cas_condition_of(&body->record).contents ==
                   cas_condition_of(&client->write.record).contents);
    } else {
        send(world, host, action.type == CAS_WRITE ? &action.record : nullptr);
    }
}

static void on_watch(struct world *world, struct host *host, const struct cas_record *record) {
    if (record->token > host->cas.seen_token) {
        host->cas.seen_token = record->token;
    }
    if (cas_watched(&host->cas.lease, record, host_now(world, host))) {
        struct election_event event = {.type = EVENT_WAKE, .clean = record->state == CAS_RELEASED};
        host_event(world, host, &event);
    }
}

void cas_client_message(struct world *world, struct host *host, const struct message *message) {
    bool deaf = host->cut_until_ns > world->now_ns || host->deaf_until_ns > world->now_ns;
    if (message->type == MESSAGE_WAKE) {
        if (!deaf) {
            on_watch(world, host, &message->body.cas.record);
        }
        return;
    }
    if (host->op == OP_NONE || message->number != host->op_number) {
        return;
    }
    if (message->type == MESSAGE_SEND) {
        answer(world, host, &message->body.reply, false);
    } else if (message->type == MESSAGE_TIMEOUT) {
        if (message->body.cas.sent_ns == host->cas.timer_ns) {
            on_timer(world, host);
        }
    } else if (deaf) {
        world_count(world, STAT_REPLIES_LOST);
    } else if (message->code == host->cas.exchange) {
        on_reply(world, host, &message->body.cas);
    }
}
