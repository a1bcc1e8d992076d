#ifndef GAVEL_NET_HTTP_CLIENT_H
#define GAVEL_NET_HTTP_CLIENT_H

#include "base/error.h"

#include <stddef.h>
#include <stdint.h>
#include <uv.h>

/*
 * An HTTP/1.1 client: libcurl on the loop. Connections are kept and reused. Only the request
 * decides what is sent: there are no redirects, cookies or proxies, and neither .netrc nor
 * environment variables have an effect. Loop thread only. The process must ignore SIGPIPE.
 */
struct http_client;
struct http_transfer;
struct tls;

struct http_client_reply {
    int status;        /* 0: no final reply arrived */
    const char *error; /* NULL: the reply is complete. For people, without any header or body */
    const char *body;  /* NUL-terminated; "" for a stream */
    size_t size;
    int retry_after_s; /* from Retry-After, an hour at most; 0: none */
    bool untrusted;    /* the error is that the server's certificate was not accepted */
    bool no_handshake; /* the error is another failure of the TLS handshake */
    bool dropped;      /* the error is that the server closed the connection without a reply */
    bool not_http;     /* the error is that the server speaks another protocol */
    int socket;        /* private */
};

/* http_client_send() copies everything. */
struct http_client_request {
    const char *method;         /* any but HEAD */
    const char *url;            /* http:// or https://, without a user or password */
    const char *const *headers; /* each "Name: value", the last one NULL; NULL: none */
    const char *body;           /* NULL: none */
    size_t body_size;
    uint64_t timeout_ms; /* for everything; for a stream, the longest silence */
    size_t reply_max;    /* a longer body is an error; unused for a stream */
    bool status_only;    /* stop reading after the final status line, and close the connection */
    bool fresh;          /* use a new connection */

    /* If not NULL, the body is a stream: gets each piece as it arrives, then `done` is called. */
    void (*chunk)(void *context, int status, const char *bytes, size_t size);
    /* Called once, unless the request is cancelled. The reply is valid only during the call. */
    void (*done)(void *context, const struct http_client_reply *reply);
    void *context;
};

/* Whether https works with this libcurl. If not, such requests fail. */
[[nodiscard]] bool http_client_check_https(struct error *error);

/* Call it at the start of the process. libcurl is initialised at the first request, since that
 * takes memory. `tls` has the trusted CAs and the client certificate, and must stay valid; NULL: no
 * https. */
struct http_client *http_client_create(uv_loop_t *loop, const struct tls *tls);

/*
 * Never calls back before it returns. Callbacks may do anything, including closing the client.
 * After an error, the server may still have processed the request. It may even get it twice,
 * because libcurl repeats a request if a reused connection closes before the reply.
 */
struct http_transfer *http_client_send(struct http_client *client,
                                       const struct http_client_request *request);
/* Not allowed once `done` has been called. */
void http_client_cancel(struct http_transfer *transfer);

/* The reply is overdue, so the next connection tries another address of the host first. Returns the
 * error that a timeout would have now, a static text. */
const char *http_client_suspect(struct http_transfer *transfer);
/* Stops reusing connections that were opened before this BOOTTIME, give or take a second. */
void http_client_retire(struct http_client *client, int64_t before_ns);
/* Prevents the reuse of this reply's connection. Call it in `done`, before cancelling anything. */
void http_client_disconnect(const struct http_client_reply *reply);

/* Cancels all requests. The memory is freed once the loop has closed the handles. */
void http_client_close(struct http_client *client);

#endif
