#ifndef GAVEL_NET_HTTP_SERVER_H
#define GAVEL_NET_HTTP_SERVER_H

#include "base/error.h"

#include <stddef.h>
#include <stdint.h>
#include <uv.h>

/*
 * A small HTTP server: libmicrohttpd on the loop. A request is answered at once, or held until
 * there is news (long polling). Loop thread only.
 *
 * We accept connections ourselves and pass them to the library, for two reasons. When full, the
 * longest-idle connection is evicted, or else the one with the longest-running request. When file
 * descriptors run out, accepting pauses instead of spinning.
 *
 * `request_ms` limits the time from the start of a request to the last byte of its reply. Held
 * requests have a separate limit, and waiting does not count towards `request_ms`. If the client of
 * a held request disconnects, the request ends within about a second; if it half-closes, it gets
 * its reply.
 */
struct http_server;
struct http_exchange;

constexpr int HTTP_TARGET_MAX = 1024;               /* bytes of path and query */
constexpr size_t HTTP_BODY_MAX = (size_t)64 * 1024; /* bytes of a request body; it is discarded */
#define HTTP_TOO_LARGE_TEXT "the body is longer than 65536 bytes"
constexpr int HTTP_HEADERS_MAX = 5;

enum http_method { HTTP_GET, HTTP_HEAD, HTTP_OPTIONS, HTTP_OTHER };

/* A held request. Embed this; it must stay valid until `ended`. */
struct http_hold {
    /* Called once, after the reply or when the client has disconnected. */
    void (*ended)(struct http_hold *hold);
    struct http_exchange *exchange; /* private */
};

/* Valid only during the call. */
struct http_request {
    enum http_method method;
    const char *method_name; /* "POST" */
    const char *path;        /* percent-encoded, without the query */
    const char *query;       /* after the "?"; NULL: none */
    const char *host;        /* the first Host header; NULL: none */
    unsigned host_count;
    bool needs_host;   /* HTTP/1.1 or later */
    bool from_browser; /* it has Origin or Sec-Fetch-Site, which a web page can't suppress */
    bool hung_up;      /* was held, and the client has closed or half-closed the connection */
    unsigned age_ms;   /* HTTP_OTHER: how long ago it reached this host; we may have been frozen */
    bool has_body;
    bool too_large;         /* its Content-Length is over HTTP_BODY_MAX, so the body isn't read */
    bool too_long;          /* over HTTP_TARGET_MAX: path and query are truncated */
    struct http_hold *hold; /* not NULL: was held, must be answered now */
    /* The handler's previous reply is still at hand, and nothing else has run on the loop since. */
    bool may_repeat;
};

/* Zeroed before the call. Answer HEAD like GET: the library omits the body. */
struct http_reply {
    struct http_hold *hold; /* not NULL: hold the request, see http_server_can_hold() */
    bool repeat;            /* send the previous headers and body again; requires `may_repeat` */
    unsigned status;
    const char *content_type; /* static; NULL: none */
    const char *policy;       /* Content-Security-Policy; static; NULL: none */
    char *body;               /* heap, freed by the server; NULL: empty */
    size_t length;
    size_t header_count;
    struct http_header {
        const char *name; /* static */
        char value[64];
    } headers[HTTP_HEADERS_MAX];
    /* What is wrong with the request, for the event "request-refused"; empty: nothing. It must not
     * quote the request, which may hold a secret. */
    struct error refusal;
};

/* Adds a header. Its value must fit. */
[[gnu::format(printf, 3, 4)]] void http_reply_header(struct http_reply *reply, const char *name,
                                                     const char *format, ...);

/* Sets the body to a copy of `text`. */
void http_reply_text(struct http_reply *reply, const char *content_type, const char *text);

/* Decodes a percent-encoded path segment of `length` bytes. Returns false if an escape is invalid,
 * the result contains a control character, or `size` is too small. Re-entrant. */
[[nodiscard]] bool http_server_decode(const char *segment, size_t length, char *text, size_t size);

/* Copies a path without its empty segments: "//v1/leader/" becomes "/v1/leader". Returns false if
 * it has none, or if `size` is too small. Re-entrant. */
[[nodiscard]] bool http_server_join_slashes(const char *path, char *joined, size_t size);

struct http_server_setup {
    uv_loop_t *loop;
    const char *listener; /* name in logs; static */
    const char *option;   /* name in errors; static */
    const char *host;     /* as in listen.h */
    uint16_t port;
    unsigned connection_limit; /* lowered if RLIMIT_NOFILE is small */
    unsigned hold_limit;       /* the same, for held requests, which come on top */
    unsigned request_ms;
    unsigned idle_ms; /* between two requests; 0: one request per connection */
    /* Read the body of HTTP_OTHER too, for handlers that accept it. Otherwise it is answered
     * before its body arrives. */
    bool any_method;
    /* Fills in the reply, or sets reply->hold. A held request is passed again later, with
     * request->hold set. May call no function of this server but http_server_can_hold(). */
    void (*handle)(void *context, const struct http_request *request, struct http_reply *reply);
    void *context;
};

/* Starts listening, and logs the event "listening" for each socket. Returns NULL with `error` set
 * on failure. */
struct http_server *http_server_create(const struct http_server_setup *setup, struct error *error);

/* Whether only this host can connect. */
[[nodiscard]] bool http_server_is_loopback(const struct http_server *server);
uint16_t http_server_port(const struct http_server *server);

/* Whether one more request may be held. */
[[nodiscard]] bool http_server_can_hold(const struct http_server *server);

/* Passes a held request to the handler again, soon. This also happens without a call if the client
 * half-closes the connection. Not to be called from the handler. */
void http_server_resume(struct http_server *server, struct http_hold *hold);

/* Stops accepting, resumes held requests, closes idle connections, and gives replies in progress a
 * moment to finish. Then frees the server and calls `closed`, never from within this call. */
void http_server_close(struct http_server *server, void (*closed)(void *context), void *context);

/* Whether a Host header names this host: localhost, 127.x.x.x or [::1], with or without a port. */
[[nodiscard]] bool http_server_host_is_local(const char *host);

#endif
