#include "net/stream.h"

#include "base/memory.h"

#include <assert.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

constexpr int READ_SIZE = 16384;
constexpr int PLAINTEXT_SIZE = 4096;
constexpr int CLOSE_NOTIFY_SIZE = 128;
/* These limits decide when to drop a connection whose peer has gone silent. Requests have their own
 * timeouts. */
constexpr int KEEPALIVE_IDLE_S = 10;
constexpr int KEEPALIVE_INTERVAL_S = 5;
constexpr int KEEPALIVE_COUNT = 2;
constexpr int USER_TIMEOUT_MS = 15000;

struct stream {
    union {
        uv_handle_t handle;
        uv_stream_t stream;
        uv_tcp_t tcp;
        uv_pipe_t pipe;
    } uv;
    uv_connect_t connect;
    const struct stream_events *events;
    void *context;
    struct open_handles *handles;
    struct tls_session *tls; /* NULL: no TLS */
    bool connected;
    bool open; /* on_open has been called */
    bool closing;
    char buffer[READ_SIZE]; /* last, because most of its pages are never touched */
};

/* Output that the socket has not accepted yet. */
struct write {
    uv_write_t request;
    struct stream *stream;
    size_t size;
    char bytes[];
};

static const char closed_by_server[] = "the server closed the connection";

static void on_closed(uv_handle_t *handle) {
    struct stream *stream = handle->data;
    struct open_handles *handles = stream->handles;
    if (stream->tls != nullptr) {
        tls_end(stream->tls);
    }
    free(stream);
    handles_remove(handles);
}

/* Sends close_notify, if the socket accepts it without waiting. */
static void send_close_notify(struct stream *stream) {
    assert(stream->tls != nullptr);
    char bytes[CLOSE_NOTIFY_SIZE];
    tls_close(stream->tls);
    size_t size = tls_pending(stream->tls);
    if (size > 0 && size <= sizeof bytes) {
        tls_read_pending(stream->tls, bytes, size);
        uv_buf_t buffer = uv_buf_init(bytes, (unsigned)size);
        uv_try_write(&stream->uv.stream, &buffer, 1);
    }
}

void stream_close(struct stream *stream) {
    if (!stream->closing) {
        stream->closing = true;
        if (stream->tls != nullptr) {
            send_close_notify(stream);
        }
        uv_close(&stream->uv.handle, on_closed);
    }
}

static void report_down(struct stream *stream, const char *why) {
    if (!stream->closing) {
        stream->events->on_down(stream->context,
                                stream->tls != nullptr ? tls_ended(stream->tls, why) : why);
    }
}

static void on_allocate(uv_handle_t *handle, size_t, uv_buf_t *buffer) {
    struct stream *stream = handle->data;
    *buffer = uv_buf_init(stream->buffer, sizeof stream->buffer);
}

static void on_written(uv_write_t *request, int status) {
    struct write *write = request->data;
    struct stream *stream = write->stream;
    explicit_bzero(write->bytes, write->size); /* may contain a password */
    free(write);
    /* If the server closed the connection, its reason may still be unread. The reader reports the
     * end. */
    if (status != 0 && status != UV_EPIPE && status != UV_ECONNRESET) {
        report_down(stream, uv_strerror(status));
    }
}

/* Usually the socket accepts everything at once, and nothing has to be copied. */
static bool send_bytes(struct stream *stream, const char *bytes, size_t size) {
    uv_buf_t buffer = uv_buf_init((char *)bytes, (unsigned)size);
    int accepted = uv_try_write(&stream->uv.stream, &buffer, 1);
    size_t offset = accepted > 0 ? (size_t)accepted : 0;
    if (offset == size) {
        return true;
    }
    struct write *write = memory_zeroed(1, sizeof *write + size - offset);
    write->stream = stream;
    write->size = size - offset;
    memcpy(write->bytes, bytes + offset, write->size);
    write->request.data = write;
    buffer = uv_buf_init(write->bytes, (unsigned)write->size);
    int status = uv_write(&write->request, &stream->uv.stream, &buffer, 1, on_written);
    if (status != 0) {
        on_written(&write->request, 0);
    }
    return status == 0;
}

/* Sends the pending TLS output. */
static bool send_encrypted(struct stream *stream) {
    size_t size = tls_pending(stream->tls);
    if (size == 0) {
        return true;
    }
    char *bytes = memory_zeroed(1, size);
    tls_read_pending(stream->tls, bytes, size);
    bool sent = send_bytes(stream, bytes, size);
    free(bytes);
    return sent;
}

static void report_open(struct stream *stream) {
    stream->open = true;
    stream->events->on_open(stream->context);
}

/* Processes the incoming ciphertext. */
static void process_tls(struct stream *stream) {
    char plain[PLAINTEXT_SIZE];
    size_t size = 0;
    enum tls_result result;
    do {
        result = tls_next(stream->tls, plain, sizeof plain, &size);
        if (result == TLS_OPEN) {
            report_open(stream);
        } else if (result == TLS_DATA) {
            stream->events->on_data(stream->context, plain, size);
        }
    } while (!stream->closing && (result == TLS_OPEN || result == TLS_DATA));
    if (stream->closing) {
        return;
    }
    bool sent = send_encrypted(stream); /* includes the alert after an error */
    if (result == TLS_CLOSED) {
        report_down(stream, closed_by_server);
    } else if (result == TLS_BROKEN || !sent) {
        report_down(stream, "the connection was lost");
    }
}

static void receive(struct stream *stream, const char *bytes, size_t size) {
    if (stream->tls == nullptr) {
        stream->events->on_data(stream->context, bytes, size);
        return;
    }
    while (size > 0 && !stream->closing) {
        size_t piece = size < TLS_FEED_MAX ? size : TLS_FEED_MAX;
        tls_feed(stream->tls, bytes, piece);
        process_tls(stream);
        bytes += piece;
        size -= piece;
    }
}

static void on_read(uv_stream_t *uv, ssize_t size, const uv_buf_t *buffer) {
    struct stream *stream = uv->data;
    if (size > 0) {
        receive(stream, buffer->base, (size_t)size);
    } else if (size < 0) {
        report_down(stream, size == UV_EOF ? closed_by_server : uv_strerror((int)size));
    }
}

static void on_connect(uv_connect_t *request, int status) {
    struct stream *stream = request->data;
    if (stream->closing) {
        return;
    }
    if (status == 0) {
        status = uv_read_start(&stream->uv.stream, on_allocate, on_read);
    }
    stream->connected = status == 0;
    if (status != 0) {
        /* TLS has not started yet. */
        stream->events->on_down(stream->context, uv_strerror(status));
    } else if (stream->tls != nullptr) {
        process_tls(stream);
    } else {
        report_open(stream);
    }
}

static struct stream *stream_new(struct open_handles *handles) {
    struct stream *stream = memory_grow(nullptr, 1, sizeof *stream);
    memset(stream, 0, offsetof(struct stream, buffer));
    stream->handles = handles;
    stream->connect.data = stream;
    return stream;
}

static void set_option(uv_os_fd_t fd, int name, int value) {
    /* If this fails, a dead connection is only detected later. */
    setsockopt(fd, IPPROTO_TCP, name, &value, sizeof value);
}

static void set_tcp_options(uv_tcp_t *tcp) {
    uv_os_fd_t fd = -1;
    uv_tcp_nodelay(tcp, 1);
    uv_tcp_keepalive(tcp, 1, KEEPALIVE_IDLE_S);
    if (uv_fileno((const uv_handle_t *)tcp, &fd) == 0) {
        set_option(fd, TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S);
        set_option(fd, TCP_KEEPCNT, KEEPALIVE_COUNT);
        set_option(fd, TCP_USER_TIMEOUT, USER_TIMEOUT_MS);
    }
}

struct stream *stream_tcp(uv_loop_t *loop, const struct sockaddr *address,
                          struct open_handles *handles, const char **why) {
    struct stream *stream = stream_new(handles);
    int status = uv_tcp_init_ex(loop, &stream->uv.tcp, address->sa_family);
    if (status != 0) {
        *why = uv_strerror(status);
        free(stream);
        return nullptr;
    }
    handles_add(handles);
    stream->uv.handle.data = stream;
    set_tcp_options(&stream->uv.tcp);
    status = uv_tcp_connect(&stream->connect, &stream->uv.tcp, address, on_connect);
    if (status != 0) {
        *why = uv_strerror(status);
        stream_close(stream);
        return nullptr;
    }
    return stream;
}

struct stream *stream_local(uv_loop_t *loop, const char *path, struct open_handles *handles,
                            const char **why) {
    struct stream *stream = stream_new(handles);
    int status = uv_pipe_init(loop, &stream->uv.pipe, 0);
    if (status != 0) {
        *why = uv_strerror(status);
        free(stream);
        return nullptr;
    }
    handles_add(handles);
    stream->uv.handle.data = stream;
    uv_pipe_connect(&stream->connect, &stream->uv.pipe, path, on_connect);
    return stream;
}

void stream_set_owner(struct stream *stream, const struct stream_events *events, void *context) {
    assert(events != nullptr);
    stream->events = events;
    stream->context = context;
}

void stream_set_tls(struct stream *stream, struct tls_session *session) {
    assert(stream->tls == nullptr && !stream->connected);
    stream->tls = session;
}

bool stream_send(struct stream *stream, const char *bytes, size_t size) {
    assert(!stream->closing);
    if (stream->tls == nullptr) {
        return send_bytes(stream, bytes, size);
    }
    return tls_write(stream->tls, bytes, size) && send_encrypted(stream);
}

bool stream_is_accepted(const struct stream *stream) {
    return stream->connected;
}

const char *stream_timeout_reason(const struct stream *stream) {
    if (!stream->connected) {
        return "connecting timed out";
    }
    return stream->open ? "connected, but the reply timed out"
                        : "connected, but the TLS handshake timed out; is this a TLS port?";
}
