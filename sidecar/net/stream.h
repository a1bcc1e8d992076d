#ifndef GAVEL_NET_STREAM_H
#define GAVEL_NET_STREAM_H

#include "base/handles.h"
#include "net/tls.h"

#include <uv.h>

/*
 * A client's connection: TCP or a Unix socket, with or without TLS. Heap-allocated; freed by its
 * last callback after stream_close(). No function here calls the owner back before it returns. A
 * TCP connection whose peer has gone silent is lost after 15 to 20 s; requests need timeouts of
 * their own.
 */
struct stream;

/* Callbacks to the owner, never after stream_close(). Each of them may close the stream. */
struct stream_events {
    /* Connected, including the TLS handshake. Not called when an open stream changes owner. */
    void (*on_open)(void *context);
    /* Received data, decrypted. Valid only during the call. */
    void (*on_data)(void *context, const char *bytes, size_t size);
    /* The connection failed or was lost. The owner must close the stream. `why` is a readable
     * message. */
    void (*on_down)(void *context, const char *why);
};

/* Start connecting. On failure, return NULL and set *why to a static string. Set an owner before
 * the loop runs again. */
struct stream *stream_tcp(uv_loop_t *loop, const struct sockaddr *address,
                          struct open_handles *handles, const char **why);
struct stream *stream_local(uv_loop_t *loop, const char *path, struct open_handles *handles,
                            const char **why);

/* Encrypts everything with the session, which the stream then owns. Call it right after creating
 * the stream. */
void stream_set_tls(struct stream *stream, struct tls_session *session);

void stream_set_owner(struct stream *stream, const struct stream_events *events, void *context);

/* Sends data, once the stream is open. Returns false if the connection is lost. The owner must then
 * close the stream; on_down is not called. */
[[nodiscard]] bool stream_send(struct stream *stream, const char *bytes, size_t size);

/* Whether the peer has accepted the connection. The TLS handshake may still be running. */
[[nodiscard]] bool stream_is_accepted(const struct stream *stream);

/* What the stream is still waiting for when a timeout expires. A static string. */
const char *stream_timeout_reason(const struct stream *stream);

/* Closes the connection at once and drops unsent output. */
void stream_close(struct stream *stream);

#endif
