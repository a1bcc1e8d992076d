#ifndef GAVEL_STORE_REDIS_CONNECTION_STREAM_H
#define GAVEL_STORE_REDIS_CONNECTION_STREAM_H

#include "net/stream.h"
#include "store/redis/connection/protocol.h"

/* A connection that sends commands and receives replies. Heap-allocated; freed by
 * redis_stream_close(). */
struct redis_stream;

/* Callbacks to the owner, never after redis_stream_close(). Each of them may close the stream. */
struct redis_stream_events {
    void (*on_open)(void *context);                           /* as in struct stream_events */
    void (*on_reply)(void *context, const redisReply *reply); /* valid only during the call */
    void (*on_down)(void *context, const char *why);          /* as in struct stream_events */
};

/* Takes over a stream that is still connecting. */
struct redis_stream *redis_stream_create(struct stream *stream,
                                         const struct redis_stream_events *events, void *context);
void redis_stream_set_owner(struct redis_stream *stream, const struct redis_stream_events *events,
                            void *context);

/* Whether replies may be as large as the map of a cluster. */
void redis_stream_expect_map(struct redis_stream *stream, bool expects);

/* Sends a command from redis_command() and frees it. The result is that of stream_send(). */
[[nodiscard]] bool redis_stream_send(struct redis_stream *stream, char *bytes, size_t size);

/* See stream_is_accepted() and stream_timeout_reason(). */
[[nodiscard]] bool redis_stream_is_accepted(const struct redis_stream *stream);
const char *redis_stream_timeout_reason(const struct redis_stream *stream);

/* Closes the connection at once and drops unsent commands. */
void redis_stream_close(struct redis_stream *stream);
constexpr int REDIS_STREAM_NAME = 264; /* "[HOST]:PORT" */
/* The server at the other end, for messages: "HOST:PORT". Empty until it is set. */
void redis_stream_set_name(struct redis_stream *stream, const char *name);
const char *redis_stream_name(const struct redis_stream *stream);

#endif
