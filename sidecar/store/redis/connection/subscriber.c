#include "store/redis/connection/subscriber.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/text.h"
#include "store/redis/connection/protocol.h"
#include "store/redis/requests.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

constexpr int64_t BACKOFF_MAX_NS = 5 * NS_PER_S;
constexpr int64_t DENIED_PAUSE_NS = 60 * NS_PER_S;
constexpr int64_t AUTH_PAUSE_NS = 2 * NS_PER_S;
constexpr int64_t CHECK_EVERY_NS = 10 * NS_PER_S;
/* A check may be made this much early. That is just under the default time between requests, which
 * varies by 0.1 s for a follower. */
constexpr int64_t CHECK_EARLY_NS = 3100 * NS_PER_MS;

bool redis_subscriber_is_settled(const struct redis_subscriber *subscriber) {
    return subscriber->state != REDIS_SUBSCRIBER_CONNECTING &&
           subscriber->state != REDIS_SUBSCRIBER_SUBSCRIBING;
}

static void pause_in(struct redis_subscriber *subscriber, enum redis_subscriber_state state,
                     int64_t pause_ns, const char *why) {
    if (subscriber->stream != nullptr) {
        redis_stream_close(subscriber->stream);
        subscriber->stream = nullptr;
    }
    subscriber->state = state;
    store_status_not_listening(subscriber->setup.status, LOG_INFO, nullptr, why);
    timer_start_after(&subscriber->timer, pause_ns);
    subscriber->setup.on_settled(subscriber->setup.context);
}

static void pause_for(struct redis_subscriber *subscriber, const char *why) {
    int64_t pause_ns = backoff_fail(&subscriber->backoff, BACKOFF_MAX_NS);
    pause_in(subscriber, REDIS_SUBSCRIBER_PAUSING, pause_ns, why);
}

/* Unlike other pauses, nothing ends this one early. */
static void deny(struct redis_subscriber *subscriber, int64_t pause_ns, const char *why) {
    pause_in(subscriber, REDIS_SUBSCRIBER_DENIED, pause_ns, why);
}

static void connect_now(struct redis_subscriber *subscriber) {
    subscriber->state = REDIS_SUBSCRIBER_CONNECTING;
    timer_stop(&subscriber->timer);
    redis_route_start(&subscriber->route,
                      redis_timing_step_ns(subscriber->setup.timing, subscriber->backoff.failures));
}

/* `arguments`: the command, and `count` channels. */
static bool send_channels(struct redis_subscriber *subscriber, size_t count,
                          const char *const *arguments) {
    if (!subscriber->one_by_one) {
        struct redis_command command = redis_command(count + 1, arguments);
        return redis_stream_send(subscriber->stream, command.bytes, command.size);
    }
    bool sent = true;
    for (size_t i = 1; sent && i <= count; i++) {
        struct redis_command command =
            redis_command(2, (const char *[]){arguments[0], arguments[i]});
        sent = redis_stream_send(subscriber->stream, command.bytes, command.size);
    }
    return sent;
}

/* Subscribes to the first `count` channels. */
static bool subscribe(struct redis_subscriber *subscriber, size_t count) {
    assert(subscriber->stream != nullptr && count <= subscriber->setup.count);
    if (subscriber->setup.channel != nullptr) {
        return send_channels(subscriber, 1,
                             (const char *[]){"SUBSCRIBE", subscriber->setup.channel});
    }
    char **arguments = memory_zeroed(count + 1, sizeof *arguments);
    arguments[0] = memory_text("SUBSCRIBE");
    for (size_t i = 0; i < count; i++) {
        struct redis_names names;
        bool fits =
            redis_names_init(&names, subscriber->setup.namespace_, subscriber->setup.elections[i]);
        assert(fits);
        (void)fits;
        arguments[i + 1] = memory_text(names.channel);
    }
    bool sent = send_channels(subscriber, count, (const char *const *)arguments);
    for (size_t i = 0; i <= count; i++) {
        free(arguments[i]);
    }
    free(arguments);
    return sent;
}

static void on_timer(struct timer *timer) {
    struct redis_subscriber *subscriber = timer->context;
    if (subscriber->state == REDIS_SUBSCRIBER_PAUSING ||
        subscriber->state == REDIS_SUBSCRIBER_DENIED) {
        connect_now(subscriber);
    } else if (subscriber->state == REDIS_SUBSCRIBER_LISTENING && !subscriber->checking) {
        /* The checks of replicas that started together would queue ahead of a renewal. */
        subscriber->put_off =
            !subscriber->put_off && redis_timing_is_slow(subscriber->setup.timing);
        if (subscriber->put_off) {
            timer_start_after(&subscriber->timer, backoff_spread(2 * CHECK_EVERY_NS));
            return;
        }
        /* Repeats a subscription: the server replies, and nothing changes. */
        subscriber->checking = true;
        if (subscribe(subscriber, 1)) {
            timer_start_after(&subscriber->timer,
                              redis_timing_step_max_ns(subscriber->setup.timing));
        } else {
            pause_for(subscriber, "the connection was lost");
        }
    } else {
        char why[REDIS_CONNECTOR_TEXT];
        snprintf(why, sizeof why, "%s: SUBSCRIBE timed out", redis_stream_name(subscriber->stream));
        pause_for(subscriber, why);
    }
}

static void on_confirmed(struct redis_subscriber *subscriber) {
    if (subscriber->state == REDIS_SUBSCRIBER_LISTENING) {
        subscriber->checking = false;
        timer_start_after(&subscriber->timer, CHECK_EVERY_NS);
        return;
    }
    subscriber->confirmed++;
    if (subscriber->confirmed == subscriber->setup.count) {
        subscriber->state = REDIS_SUBSCRIBER_LISTENING;
        subscriber->backoff.failures = 0;
        timer_start_after(&subscriber->timer, CHECK_EVERY_NS);
        subscriber->setup.on_settled(subscriber->setup.context);
    }
}

static bool is_text(const redisReply *reply, const char *text) {
    return reply->type == REDIS_REPLY_STRING && reply->len == strlen(text) &&
           memcmp(reply->str, text, reply->len) == 0;
}

static void on_message(struct redis_subscriber *subscriber, const redisReply *reply) {
    struct redis_release release;
    if (subscriber->setup.channel != nullptr) {
        subscriber->setup.on_text(subscriber->setup.context, reply->element[2]);
        return;
    }
    if (!redis_release_read(reply, subscriber->setup.namespace_, &release)) {
        return;
    }
    for (size_t i = 0; i < subscriber->setup.count; i++) {
        const char *election = subscriber->setup.elections[i];
        if (strlen(election) == release.length &&
            memcmp(election, release.election, release.length) == 0) {
            subscriber->setup.on_release(subscriber->setup.context, i, &release);
            return;
        }
    }
}

static void on_error(struct redis_subscriber *subscriber, const redisReply *reply) {
    char text[REDIS_CONNECTOR_TEXT];
    text_copy_printable(text, sizeof text, reply->str, reply->len);
    enum redis_failure failure = redis_failure_of(reply->str);
    if (redis_failure_is_refusal(reply->str)) {
        deny(subscriber, DENIED_PAUSE_NS, text);
    } else if (failure == REDIS_FAILURE_CLUSTER && !subscriber->one_by_one) {
        subscriber->one_by_one = true;
        redis_subscriber_move(subscriber);
    } else {
        pause_for(subscriber, text);
    }
}

static void on_reply(void *context, const redisReply *reply) {
    struct redis_subscriber *subscriber = context;
    if (reply->type == REDIS_REPLY_ERROR) {
        on_error(subscriber, reply);
    } else if (reply->type != REDIS_REPLY_ARRAY || reply->elements != 3) {
        pause_for(subscriber, "unexpected message format");
    } else if (is_text(reply->element[0], "message") &&
               reply->element[2]->type == REDIS_REPLY_STRING) {
        on_message(subscriber, reply);
    } else if (is_text(reply->element[0], "subscribe") &&
               reply->element[2]->type == REDIS_REPLY_INTEGER) {
        on_confirmed(subscriber);
    } else {
        pause_for(subscriber, "unexpected message type");
    }
}

static void on_down(void *context, const char *why) {
    pause_for(context, why);
}

static const struct redis_stream_events stream_events = {.on_reply = on_reply, .on_down = on_down};

static void on_connected(void *context, struct redis_stream *stream) {
    struct redis_subscriber *subscriber = context;
    subscriber->stream = stream;
    subscriber->state = REDIS_SUBSCRIBER_SUBSCRIBING;
    subscriber->confirmed = 0;
    subscriber->checking = false;
    redis_stream_set_owner(stream, &stream_events, subscriber);
    if (subscribe(subscriber, subscriber->setup.count)) {
        timer_start_after(&subscriber->timer, redis_timing_step_ns(subscriber->setup.timing,
                                                                   subscriber->backoff.failures));
    } else {
        pause_for(subscriber, "the connection was lost");
    }
}

static void on_not_connected(void *context, enum redis_connect_failure failure, const char *text) {
    if (failure == REDIS_CONNECTOR_AUTH) {
        deny(context, AUTH_PAUSE_NS, text);
    } else {
        pause_for(context, text);
    }
}

void redis_subscriber_init(struct redis_subscriber *subscriber,
                           const struct redis_subscriber_setup *setup) {
    memset(subscriber, 0, sizeof *subscriber);
    subscriber->setup = *setup;
    subscriber->setup.connector.on_open = on_connected;
    subscriber->setup.connector.on_failed = on_not_connected;
    subscriber->setup.connector.context = subscriber;
    subscriber->setup.connector.requests = false;
    subscriber->setup.connector.timeout_per_step = true;
    redis_route_init(&subscriber->route, &subscriber->setup.connector, setup->sentinels);
    timer_init(&subscriber->timer, setup->connector.loop, setup->connector.handles, on_timer,
               subscriber);
}

void redis_subscriber_kick(struct redis_subscriber *subscriber) {
    if (subscriber->setup.count == 0) {
        return;
    }
    bool retrying = !redis_subscriber_is_settled(subscriber) && subscriber->backoff.failures > 0;
    if (retrying || (subscriber->state == REDIS_SUBSCRIBER_LISTENING && subscriber->checking)) {
        redis_subscriber_move(subscriber);
    } else if (subscriber->state == REDIS_SUBSCRIBER_IDLE ||
               subscriber->state == REDIS_SUBSCRIBER_PAUSING) {
        connect_now(subscriber);
    }
}

void redis_subscriber_check_early(struct redis_subscriber *subscriber) {
    if (subscriber->state == REDIS_SUBSCRIBER_LISTENING && !subscriber->checking &&
        !redis_timing_is_slow(subscriber->setup.timing) &&
        subscriber->timer.due_ns - clock_now().boot_ns < CHECK_EARLY_NS) {
        timer_start_after(&subscriber->timer, 0);
    }
}

void redis_subscriber_stop(struct redis_subscriber *subscriber) {
    redis_route_cancel(&subscriber->route);
    if (subscriber->stream != nullptr) {
        redis_stream_close(subscriber->stream);
        subscriber->stream = nullptr;
    }
    timer_stop(&subscriber->timer);
    subscriber->state = REDIS_SUBSCRIBER_IDLE;
}

void redis_subscriber_move(struct redis_subscriber *subscriber) {
    if (subscriber->state == REDIS_SUBSCRIBER_IDLE ||
        subscriber->state == REDIS_SUBSCRIBER_DENIED) {
        return;
    }
    redis_subscriber_stop(subscriber);
    connect_now(subscriber);
}

void redis_subscriber_reload(struct redis_subscriber *subscriber) {
    if (subscriber->state != REDIS_SUBSCRIBER_IDLE && subscriber->stream == nullptr) {
        redis_route_cancel(&subscriber->route);
        connect_now(subscriber);
    }
}

void redis_subscriber_close(struct redis_subscriber *subscriber) {
    redis_route_close(&subscriber->route);
    if (subscriber->stream != nullptr) {
        redis_stream_close(subscriber->stream);
        subscriber->stream = nullptr;
    }
    timer_close(&subscriber->timer);
}
