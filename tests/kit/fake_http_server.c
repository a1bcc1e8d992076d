#include "kit/fake_http_server.h"

#include <openssl/err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A connection. */
struct peer {
    struct peer *next;
    struct fake_http_server *server;
    uv_tcp_t tcp;
    SSL *ssl;
    BIO *in, *out; /* ciphertext; owned by ssl */
    char input[65536], request[sizeof((struct fake_http_server *)0)->request];
    size_t size;
};

struct output {
    uv_write_t write;
    struct peer *peer;
    bool last; /* of a reply */
    char bytes[];
};

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void reply(struct peer *peer);

static void on_closed(uv_handle_t *handle) {
    struct peer *peer = handle->data;
    SSL_free(peer->ssl);
    free(peer);
}

static void close_peer(struct peer *peer, bool reset) {
    if (uv_is_closing((uv_handle_t *)&peer->tcp)) {
        return;
    }
    struct peer **link = &peer->server->peers;
    while (*link != peer) {
        link = &(*link)->next;
    }
    *link = peer->next;
    peer->server->open--;
    if (!reset || uv_tcp_close_reset(&peer->tcp, on_closed) != 0) {
        uv_close((uv_handle_t *)&peer->tcp, on_closed);
    }
}

static void on_written(uv_write_t *request, int status) {
    struct output *output = request->data;
    struct peer *peer = output->peer;
    bool last = output->last;
    free(output);
    if (status == 0 && last && !uv_is_closing((uv_handle_t *)&peer->tcp)) {
        if (peer->server->endless) {
            reply(peer);
        } else if (peer->server->close || peer->server->reset) {
            close_peer(peer, peer->server->reset);
        }
    }
}

static void write_raw(struct peer *peer, const char *bytes, size_t size, bool last) {
    struct output *output = malloc(sizeof *output + size);
    require(output != nullptr);
    output->write.data = output;
    output->peer = peer;
    output->last = last;
    memcpy(output->bytes, bytes, size);
    uv_buf_t buffer = uv_buf_init(output->bytes, (unsigned)size);
    require(uv_write(&output->write, (uv_stream_t *)&peer->tcp, &buffer, 1, on_written) == 0);
}

/* Sends the ciphertext that is waiting. */
static void flush(struct peer *peer, bool last) {
    size_t size = BIO_ctrl_pending(peer->out);
    char *bytes = malloc(size + 1);
    require(bytes != nullptr);
    if (size > 0) {
        require(BIO_read(peer->out, bytes, (int)size) == (int)size);
        write_raw(peer, bytes, size, last);
    }
    free(bytes);
}

static void write_plain(struct peer *peer, const char *bytes, size_t size, bool last) {
    if (peer->ssl == nullptr) {
        write_raw(peer, bytes, size, last);
    } else if (size > 0) {
        require(SSL_write(peer->ssl, bytes, (int)size) == (int)size);
        flush(peer, last);
    }
}

static void reply(struct peer *peer) {
    if (peer->server->reply != nullptr) {
        write_plain(peer, peer->server->reply, peer->server->reply_size, true);
    }
}

/* Replies once the request is complete. */
static void take(struct peer *peer, const char *bytes, size_t size) {
    struct fake_http_server *server = peer->server;
    require(size < sizeof peer->request - peer->size);
    memcpy(peer->request + peer->size, bytes, size);
    peer->size += size;
    peer->request[peer->size] = '\0';
    const char *end = strstr(peer->request, "\r\n\r\n");
    const char *length = strstr(peer->request, "Content-Length: ");
    size_t body = length != nullptr ? strtoul(length + strlen("Content-Length: "), nullptr, 10) : 0;
    if (end != nullptr && peer->size >= (size_t)(end - peer->request) + 4 + body) {
        memcpy(server->request, peer->request, peer->size + 1);
        peer->size = 0;
        server->requests++;
        if (peer->ssl != nullptr) {
            const char *name = SSL_get_servername(peer->ssl, TLSEXT_NAMETYPE_host_name);
            snprintf(server->server_name, sizeof server->server_name, "%s",
                     name != nullptr ? name : "");
        }
        reply(peer);
    }
}

static void take_ciphertext(struct peer *peer, size_t size) {
    char bytes[2048];
    require(BIO_write(peer->in, peer->input, (int)size) == (int)size);
    int count = SSL_read(peer->ssl, bytes, sizeof bytes); /* also does the handshake */
    flush(peer, false);
    for (; count > 0; count = SSL_read(peer->ssl, bytes, sizeof bytes)) {
        take(peer, bytes, (size_t)count);
    }
    ERR_clear_error();
}

static void on_alloc(uv_handle_t *handle, size_t, uv_buf_t *buffer) {
    struct peer *peer = handle->data;
    *buffer = uv_buf_init(peer->input, sizeof peer->input);
}

static void on_read(uv_stream_t *stream, ssize_t count, const uv_buf_t *) {
    struct peer *peer = stream->data;
    if (count < 0) {
        close_peer(peer, false);
    } else if (count > 0 && peer->ssl != nullptr) {
        take_ciphertext(peer, (size_t)count);
    } else if (count > 0) {
        take(peer, peer->input, (size_t)count);
    }
}

static void on_connection(uv_stream_t *listener, int status) {
    struct fake_http_server *server = listener->data;
    struct peer *peer = calloc(1, sizeof *peer);
    require(status == 0 && peer != nullptr);
    peer->server = server;
    peer->tcp.data = peer;
    require(uv_tcp_init(listener->loop, &peer->tcp) == 0);
    require(uv_accept(listener, (uv_stream_t *)&peer->tcp) == 0);
    if (server->tls != nullptr) {
        peer->ssl = SSL_new(server->tls);
        peer->in = BIO_new(BIO_s_mem());
        peer->out = BIO_new(BIO_s_mem());
        SSL_set_bio(peer->ssl, peer->in, peer->out);
        SSL_set_accept_state(peer->ssl);
    }
    peer->next = server->peers;
    server->peers = peer;
    server->connections++;
    server->open++;
    require(uv_read_start((uv_stream_t *)&peer->tcp, on_alloc, on_read) == 0);
}

void fake_http_server_start(struct fake_http_server *server, uv_loop_t *loop, const char *address) {
    struct sockaddr_storage name;
    int size = sizeof name;
    if (strchr(address, ':') != nullptr) {
        require(uv_ip6_addr(address, 0, (struct sockaddr_in6 *)&name) == 0);
    } else {
        require(uv_ip4_addr(address, 0, (struct sockaddr_in *)&name) == 0);
    }
    require(uv_tcp_init(loop, &server->listener) == 0);
    server->listener.data = server;
    require(uv_tcp_bind(&server->listener, (struct sockaddr *)&name, 0) == 0);
    require(uv_listen((uv_stream_t *)&server->listener, 16, on_connection) == 0);
    require(uv_tcp_getsockname(&server->listener, (struct sockaddr *)&name, &size) == 0);
    server->port = ntohs(((struct sockaddr_in *)&name)->sin_port); /* IPv6 has it there too */
}

void fake_http_server_reply(struct fake_http_server *server, const char *text) {
    server->reply = text;
    server->reply_size = strlen(text);
}

void fake_http_server_push(struct fake_http_server *server, const char *text) {
    for (struct peer *peer = server->peers; peer != nullptr; peer = peer->next) {
        write_plain(peer, text, strlen(text), false);
    }
}

void fake_http_server_stop(struct fake_http_server *server) {
    while (server->peers != nullptr) {
        close_peer(server->peers, false);
    }
    uv_close((uv_handle_t *)&server->listener, nullptr);
}
