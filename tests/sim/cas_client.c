#include "cas.h"

#include "host.h"
#include "network.h"

#define REQUESTS_MAX 60 /* per ttl; retries after errors alone make up to 25 */

void cas_client_start(struct host *host) {
    host->cas =
        (struct cas_client){.config = {.identity = host->identity, .ttl_ns = host->config.ttl_ns},
                            .lock = {.config = &host->cas.config}};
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

/* Sends a read, or a write of `record`. */
static void send(struct world *world, struct host *host, const struct cas_record *record) {
    struct cas_client *client = &host->cas;
    check_rate(world, host);
    client->sent = host_now(world, host);
    struct message message = {.type = MESSAGE_REQUEST,
                              .host = host->index,
                              .epoch = host->epoch,
                              .number = host->op_number,
                              .code = ++client->exchange};
    if (record) {
        uint64_t clock_ms = (uint64_t)(client->sent.real_ns / NS_PER_MS);
        struct cas_message *body = &message.body.cas;
        body->write = true;
        body->record = *record;
        body->condition = cas_condition_of(&client->lock.record);
        body->min_token = clock_ms > client->seen_token ? clock_ms : client->seen_token + 1;
    }
    network_transmit(world, host, &message);
}

/* `written`: the server has just confirmed a write. */
static void answer(struct world *world, struct host *host, const struct store_reply *reply,
                   bool written) {
    bool extends = reply->outcome == OUTCOME_YES && host->op != OP_RELEASE;
    if (extends && (!written || reply->sent.boot_ns > host->cas.sent.boot_ns)) {
        world_violation(world, "P1: the lease of host %d does not count from a confirmed write",
                        host->index);
    }
    host->op = OP_NONE;
    host_event(world, host, &(struct election_event){.type = EVENT_REPLY, .reply = *reply});
}

void cas_client_submit(struct world *world, struct host *host,
                       const struct store_request *request) {
    host->op_sent = host_now(world, host);
    struct cas_action action = cas_submit(&host->cas.lock, request, host->op_sent);
    struct message message = {.host = host->index, .epoch = host->epoch, .number = host->op_number};
    if (action.type == CAS_REPLY) { /* stores never reply synchronously */
        world_count(world, STAT_POLLS_SAVED);
        message.type = MESSAGE_SEND;
        message.at_ns = world->now_ns + NS_PER_US;
        message.body.reply = action.reply;
    } else {
        send(world, host, action.type == CAS_WRITE ? &action.record : NULL);
        bool refused = world->store_down_until_ns > world->now_ns && rng_chance(&world->rng, 500);
        message.type = MESSAGE_TIMEOUT;
        message.at_ns = sim_clock_reach(
            &host->boot, host->op_sent.boot_ns + (refused ? NS_PER_MS : request->timeout_ns));
    }
    world_push(world, &message);
}

static void on_reply(struct world *world, struct host *host, const struct cas_message *body) {
    struct cas_client *client = &host->cas;
    if (body->write && !body->written && world->cas.kubernetes) {
        send(world, host, NULL); /* a conflict does not show the current record */
        return;
    }
    if (body->record.token > client->seen_token) {
        client->seen_token = body->record.token;
    }
    struct cas_action action =
        cas_answered(&client->lock, &body->record, body->written, host_now(world, host));
    if (action.type == CAS_REPLY) {
        answer(world, host, &action.reply, body->written);
    } else {
        send(world, host, action.type == CAS_WRITE ? &action.record : NULL);
    }
}

static void on_watch(struct world *world, struct host *host, const struct cas_record *record) {
    if (record->token > host->cas.seen_token) {
        host->cas.seen_token = record->token;
    }
    if (cas_watched(&host->cas.lock, record, host_now(world, host))) {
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
        world_count(world, STAT_TIMEOUTS);
        struct cas_action action = cas_failed(&host->cas.lock, REASON_STORE_UNREACHABLE);
        answer(world, host, &action.reply, false);
    } else if (deaf) {
        world_count(world, STAT_REPLIES_LOST);
    } else if (message->code == host->cas.exchange) {
        on_reply(world, host, &message->body.cas);
    }
}
