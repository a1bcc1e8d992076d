#ifndef GAVEL_TESTS_FAKE_HTTP_SERVER_H
#define GAVEL_TESTS_FAKE_HTTP_SERVER_H

#include <openssl/ssl.h>
#include <stddef.h>
#include <stdint.h>
#include <uv.h>

/* An HTTP server for tests of a client on the same loop. Sends the same bytes to each request,
 * whatever they are. */
struct fake_http_server {
    /* May change at any time. */
    const char *reply; /* NULL: never replies */
    size_t reply_size;
    bool close;   /* after each reply */
    bool reset;   /* the same, with RST */
    bool endless; /* repeats the reply for ever */
    SSL_CTX *tls; /* NULL: not TLS */

    uint16_t port;
    unsigned connections, requests; /* so far */
    unsigned open;                  /* connections */
    char request[4096];             /* the last one, NUL-terminated */
    char server_name[64];           /* in its TLS handshake (SNI); "": none */

    uv_tcp_t listener;
    struct peer *peers;
};

/* Listens on a free port of 127.0.0.1 or ::1. `server` has been filled in or zeroed. */
void fake_http_server_start(struct fake_http_server *server, uv_loop_t *loop, const char *address);
/* Replies with `text` from now on. */
void fake_http_server_reply(struct fake_http_server *server, const char *text);
/* Sends `text` on all connections. */
void fake_http_server_push(struct fake_http_server *server, const char *text);
/* Closes all handles. Then run the loop until they are closed. */
void fake_http_server_stop(struct fake_http_server *server);

#endif
