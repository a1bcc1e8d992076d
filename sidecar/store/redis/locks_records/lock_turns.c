#include "store/redis/locks_records/lock_turns.h"

#include "store/redis/locks_records/lock_script.h"

#include <string.h>

static void on_text(void *context, const redisReply *text) {
    const struct redis_turns *turns = context;
    uint64_t session;
    const char *name;
    if (redis_locks_read_turn(text, &session, &name)) {
        turns->setup->on_lock_turn(turns->setup->context, session, name);
    }
}

/* A message may have been missed, or waiters must poll from now on. */
static void on_settled(void *context) {
    const struct redis_turns *turns = context;
    turns->setup->on_lock_turn(turns->setup->context, 0, nullptr);
}

void redis_turns_init(struct redis_turns *turns, const struct store_setup *setup,
                      const struct redis_subscriber *model) {
    struct redis_subscriber_setup own = model->setup;
    turns->setup = setup;
    resolver_init(&turns->resolver, setup->loop, own.connector.handles, "", 0);
    own.connector.resolver = &turns->resolver;
    own.count = 1;
    own.channel = redis_locks_key(setup->namespace_, turns->channel);
    own.on_text = on_text;
    own.on_settled = on_settled;
    own.context = turns;
    redis_subscriber_init(&turns->subscriber, &own);
}

void redis_turns_follow(struct redis_turns *turns, struct lock_step *step,
                        const struct redis_pipeline *pipeline) {
    struct redis_subscriber *subscriber = &turns->subscriber;
    const struct resolver *used = pipeline->setup.connector.resolver;
    bool idle = subscriber->state == REDIS_SUBSCRIBER_IDLE;
    bool moved = strcmp(turns->server, pipeline->peer.server) != 0 ||
                 strcmp(turns->resolver.host, used->host) != 0 ||
                 turns->resolver.port != used->port;
    if (step->leave) {
        redis_subscriber_stop(subscriber);
    } else if (idle ? lock_step_waits(step) : moved) {
        memcpy(turns->server, pipeline->peer.server, sizeof turns->server);
        resolver_set_host(&turns->resolver, used->host, used->port);
        redis_subscriber_stop(subscriber);
        redis_subscriber_kick(subscriber);
    }
    step->result.wakes = subscriber->state == REDIS_SUBSCRIBER_LISTENING;
}

void redis_turns_close(struct redis_turns *turns) {
    redis_subscriber_close(&turns->subscriber);
}
