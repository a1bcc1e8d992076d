#include "store/redis/connection/stream.h"

#include "base/memory.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct redis_stream {
    struct stream *stream; /* NULL: closed */
    struct redis_reader reader;
    const struct redis_stream_events *events;
    void *context;
    char name[REDIS_STREAM_NAME];
    bool reading; /* on_data() is running, and frees a closed stream when it ends */
};

static void destroy(struct redis_stream *stream) {
    redis_reader_finish(&stream->reader);
    free(stream);
}

static void on_open(void *context) {
    const struct redis_stream *stream = context;
    stream->events->on_open(stream->context);
}

static void on_down(void *context, const char *why) {
    const struct redis_stream *stream = context;
    stream->events->on_down(stream->context, why);
}

static void on_data(void *context, const char *bytes, size_t size) {
    struct redis_stream *stream = context;
    redisReply *reply = nullptr;
    enum redis_reader_result result = REDIS_READER_NONE;
    stream->reading = true;
    redis_reader_feed(&stream->reader, bytes, size);
    while (stream->stream != nullptr &&
           (result = redis_reader_next(&stream->reader, &reply)) == REDIS_READER_REPLY) {
        stream->events->on_reply(stream->context, reply);
        freeReplyObject(reply);
    }
    if (result == REDIS_READER_BROKEN) {
        stream->events->on_down(stream->context, stream->reader.problem);
    }
    stream->reading = false;
    if (stream->stream == nullptr) {
        destroy(stream);
    }
}

static const struct stream_events stream_events = {on_open, on_data, on_down};

struct redis_stream *redis_stream_create(struct stream *stream,
                                         const struct redis_stream_events *events, void *context) {
    struct redis_stream *created = memory_zeroed(1, sizeof *created);
    created->stream = stream;
    redis_reader_init(&created->reader);
    redis_stream_set_owner(created, events, context);
    stream_set_owner(stream, &stream_events, created);
    return created;
}

void redis_stream_set_name(struct redis_stream *stream, const char *name) {
    snprintf(stream->name, sizeof stream->name, "%s", name);
}

const char *redis_stream_name(const struct redis_stream *stream) {
    return stream->name;
}

void redis_stream_set_owner(struct redis_stream *stream, const struct redis_stream_events *events,
                            void *context) {
    assert(events != nullptr);
    stream->events = events;
    stream->context = context;
}

void redis_stream_expect_map(struct redis_stream *stream, bool expects) {
    stream->reader.expects_map = expects;
}

bool redis_stream_send(struct redis_stream *stream, char *bytes, size_t size) {
    bool sent = stream_send(stream->stream, bytes, size);
    explicit_bzero(bytes, size); /* may contain a password */
    redisFreeCommand(bytes);
    return sent;
}

bool redis_stream_is_accepted(const struct redis_stream *stream) {
    return stream_is_accepted(stream->stream);
}

const char *redis_stream_timeout_reason(const struct redis_stream *stream) {
    return stream_timeout_reason(stream->stream);
}

void redis_stream_close(struct redis_stream *stream) {
    stream_close(stream->stream);
    stream->stream = nullptr;
    if (!stream->reading) {
        destroy(stream);
    }
}
