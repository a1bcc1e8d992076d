#include "net/http_server.h"

#include "base/authority.h"
#include "base/list.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/parse.h"
#include "net/listen.h"

#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <microhttpd.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

/* A request and its reply. */
struct http_exchange {
    struct MHD_Connection *handle;
    struct http_request request;
    struct http_hold *hold;           /* not NULL: was held, and `ended` not yet called */
    size_t body_bytes;                /* discarded so far */
    bool seen;                        /* on_request() has seen the headers */
    char target[HTTP_TARGET_MAX + 1]; /* last, because all above is zeroed for each request */
};

struct connection {
    struct list_link link;
    struct list *list;              /* NULL: shut down, to be closed by the library */
    uint64_t since_ms;              /* uv_now() when added to its list */
    struct http_exchange *exchange; /* the current request, or NULL; points to `buffer` */
    struct http_exchange buffer;
    int fd;
    bool answering; /* between the headers of a request and the end of its reply */
};

/* The latest reply. Clients often repeat a request before anything has changed. */
struct cached_reply {
    struct MHD_Response *response; /* NULL: none; owns the body */
    struct http_reply reply;       /* its source */
    bool closes;                   /* with "Connection: close" */
    bool fresh;                    /* from the handler's last call, in this run of the library */
};

struct http_server {
    struct http_server_setup setup;
    struct MHD_Daemon *daemon;
    struct cached_reply cache;
    struct log_limit refused_limit;
    struct listen_set listeners;
    struct list busy;          /* before the first request, or during one */
    struct list idle;          /* between two requests */
    unsigned connection_count; /* in both lists */
    unsigned connection_limit;
    struct list held; /* suspended in the library */
    unsigned held_count;
    unsigned hold_limit;

    uv_poll_t accept_polls[LISTEN_SOCKETS_MAX];
    size_t accept_poll_count;
    uv_poll_t poll; /* the library's epoll descriptor */
    uv_timer_t timer;
    unsigned open_handles;
    uint64_t accept_again_ms; /* 0: accepting */
    uint64_t sweep_ms;        /* when to look for disconnected peers again */
    bool input_since_sweep;
    bool running;   /* inside the library */
    bool run_again; /* in the next loop iteration, whatever timeout the library asks for */
    bool in_timer;  /* on_timer() has run since set_timer() last started the timer */

    bool closing;
    uint64_t close_by_ms;
    void (*closed)(void *context);
    void *closed_context;
};

/* ---- Connections ---- */

constexpr int SWEEP_EVERY_MS = 1000;

static unsigned *count_of(struct http_server *server, const struct list *list) {
    return list == &server->held ? &server->held_count : &server->connection_count;
}

static struct connection *oldest(const struct list *list) {
    return LIST_ITEM(list->first, struct connection, link);
}

static void connection_remove(struct http_server *server, struct connection *connection) {
    struct list *list = connection->list;
    if (list == nullptr) {
        return;
    }
    list_remove(list, &connection->link);
    connection->list = nullptr;
    --*count_of(server, list);
}

static void connection_add(struct http_server *server, struct connection *connection,
                           struct list *list) {
    assert(connection->list == nullptr);
    connection->list = list;
    connection->since_ms = uv_now(server->setup.loop);
    list_append(list, &connection->link);
    ++*count_of(server, list);
}

/* Does nothing if the connection has been shut down. */
static void connection_move(struct http_server *server, struct connection *connection,
                            struct list *list) {
    if (connection->list != nullptr) {
        connection_remove(server, connection);
        connection_add(server, connection, list);
    }
}

/* The descriptor belongs to the library, which closes it on its next run. */
static void shut_down(struct http_server *server, struct connection *connection) {
    assert(connection->list != nullptr);
    connection_remove(server, connection);
    shutdown(connection->fd, SHUT_RDWR);
}

static void shut_down_waiting_in(struct http_server *server, struct list *list) {
    LIST_EACH (one, list, struct connection, link) {
        if (!one->answering) {
            shut_down(server, one);
        }
    }
}

/* Closes all connections without a reply in progress. */
static void shut_down_waiting(struct http_server *server) {
    shut_down_waiting_in(server, &server->idle);
    shut_down_waiting_in(server, &server->busy);
}

static void evict_one(struct http_server *server) {
    struct connection *victim =
        oldest(list_is_empty(&server->idle) ? &server->busy : &server->idle);
    if (victim != nullptr) {
        shut_down(server, victim);
    }
}

/* Closes connections that have been in the list for `limit_ms`. Returns the time of the next check,
 * or `next_ms` if that is earlier. */
static uint64_t close_expired(struct http_server *server, struct list *list, unsigned limit_ms,
                              uint64_t next_ms) {
    uint64_t now_ms = uv_now(server->setup.loop);
    while (!list_is_empty(list) && oldest(list)->since_ms + limit_ms <= now_ms) {
        shut_down(server, oldest(list));
    }
    if (!list_is_empty(list) && oldest(list)->since_ms + limit_ms < next_ms) {
        next_ms = oldest(list)->since_ms + limit_ms;
    }
    return next_ms;
}

static void on_timer(uv_timer_t *timer);

/* Runs the library in the next loop iteration. */
static void run_soon(struct http_server *server) {
    server->run_again = true; /* we may be inside run_library(), which sets the timer */
    uv_timer_start(&server->timer, on_timer, 0, 0);
}

bool http_server_can_hold(const struct http_server *server) {
    return !server->closing && server->held_count < server->hold_limit;
}

static void hold_request(struct http_server *server, struct connection *connection,
                         struct http_hold *hold) {
    assert(connection->exchange->hold == nullptr && hold->ended != nullptr);
    hold->exchange = connection->exchange;
    connection->exchange->hold = hold;
    connection->exchange->request.hold = hold;
    connection_move(server, connection, &server->held);
    MHD_suspend_connection(connection->exchange->handle);
}

static void resume(struct http_server *server, struct connection *connection) {
    assert(connection->list == &server->held);
    connection_move(server, connection, &server->busy);
    MHD_resume_connection(connection->exchange->handle);
}

void http_server_resume(struct http_server *server, struct http_hold *hold) {
    assert(!server->running && hold->exchange != nullptr);
    struct connection *connection =
        MHD_get_connection_info(hold->exchange->handle, MHD_CONNECTION_INFO_SOCKET_CONTEXT)
            ->socket_context;
    if (connection->list != &server->held) {
        return; /* already resumed, or the client has disconnected */
    }
    resume(server, connection);
    run_soon(server);
}

static void resume_all(struct http_server *server) {
    while (!list_is_empty(&server->held)) {
        resume(server, oldest(&server->held));
    }
}

static bool peer_has_closed(const struct connection *connection) {
    char byte;
    return recv(connection->fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) == 0;
}

/* The library ignores suspended connections, and closes them only once they are resumed. A
 * half-closed peer may still be reading, so it gets its reply now. */
static void check_held(struct http_server *server) {
    LIST_EACH (one, &server->held, struct connection, link) {
        struct pollfd peer = {.fd = one->fd, .events = POLLRDHUP};
        if (poll(&peer, 1, 0) <= 0) {
            continue;
        }
        if ((peer.revents & (POLLHUP | POLLERR)) != 0) {
            shut_down(server, one);
            MHD_resume_connection(one->exchange->handle);
        } else {
            resume(server, one);
        }
        run_soon(server);
    }
}

/* Closes connections whose peer has disconnected. The library misses an end of stream that arrives
 * with the last bytes it reads: its epoll is edge-triggered, and no further event follows. It does
 * notice a later end, so silent connections need no further checks. Returns the time of the next
 * check, or `next_ms` if that is earlier. */
static uint64_t close_disconnected(struct http_server *server, uint64_t next_ms) {
    bool may_have_missed_end = server->input_since_sweep && !list_is_empty(&server->idle);
    if (!may_have_missed_end && list_is_empty(&server->held)) {
        return next_ms;
    }
    uint64_t now_ms = uv_now(server->setup.loop);
    if (now_ms >= server->sweep_ms) {
        server->sweep_ms = now_ms + SWEEP_EVERY_MS;
        server->input_since_sweep = false;
        check_held(server);
        LIST_EACH (one, &server->idle, struct connection, link) {
            if (peer_has_closed(one)) {
                shut_down(server, one);
            }
        }
    }
    return server->sweep_ms < next_ms ? server->sweep_ms : next_ms;
}

/* ---- Requests and replies ---- */

constexpr int CACHED_BODY_MAX = 2048; /* longer replies are not worth the memory */
constexpr int REFUSED_EVERY_MS = 60000;

static struct connection *connection_of(struct MHD_Connection *handle) {
    return MHD_get_connection_info(handle, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

/* Called after the request line. Returns the *con_cls for on_request() and on_request_end(). */
static void *on_request_begin(void *cls, const char *uri, struct MHD_Connection *connection) {
    struct http_server *server = cls;
    connection_move(server, connection_of(connection), &server->busy);

    struct http_exchange *exchange = &connection_of(connection)->buffer;
    memset(exchange, 0, offsetof(struct http_exchange, target));
    exchange->handle = connection;
    connection_of(connection)->exchange = exchange;
    size_t length = uri != nullptr ? strnlen(uri, HTTP_TARGET_MAX + 1) : 0;
    if (length > HTTP_TARGET_MAX) {
        exchange->request.too_long = true;
        length = HTTP_TARGET_MAX;
    }
    memcpy(exchange->target, uri != nullptr ? uri : "", length);
    exchange->target[length] = '\0';
    char *query = strchr(exchange->target, '?');
    if (query != nullptr) {
        *query++ = '\0';
    }
    exchange->request.path = exchange->target;
    exchange->request.query = query;
    return exchange;
}

static enum MHD_Result on_header(void *cls, enum MHD_ValueKind, const char *name,
                                 const char *value) {
    struct http_request *request = cls;
    if (strcasecmp(name, "Host") == 0) {
        request->host_count++;
        if (request->host == nullptr) {
            request->host = value != nullptr ? value : "";
        }
    } else if (strcasecmp(name, "Origin") == 0 || strcasecmp(name, "Sec-Fetch-Site") == 0) {
        request->from_browser = true;
    }
    return MHD_YES;
}

static enum http_method parse_method(const char *method) {
    if (strcmp(method, "GET") == 0) {
        return HTTP_GET;
    }
    if (strcmp(method, "HEAD") == 0) {
        return HTTP_HEAD;
    }
    return strcmp(method, "OPTIONS") == 0 ? HTTP_OPTIONS : HTTP_OTHER;
}

/* Returns NULL if out of memory. Takes ownership of the body. */
static struct MHD_Response *create_response(const struct http_reply *reply, bool closes) {
    struct MHD_Response *response =
        reply->body != nullptr
            ? MHD_create_response_from_buffer(reply->length, reply->body, MHD_RESPMEM_MUST_FREE)
            : MHD_create_response_from_buffer(0, (void *)"", MHD_RESPMEM_PERSISTENT);
    if (response == nullptr) {
        free(reply->body);
        return nullptr;
    }
    bool added = true;
    if (reply->content_type != nullptr) {
        added = MHD_add_response_header(response, "Content-Type", reply->content_type) == MHD_YES;
    }
    if (added && reply->policy != nullptr) {
        added =
            MHD_add_response_header(response, "Content-Security-Policy", reply->policy) == MHD_YES;
    }
    for (size_t i = 0; i < reply->header_count && added; i++) {
        added = MHD_add_response_header(response, reply->headers[i].name,
                                        reply->headers[i].value) == MHD_YES;
    }
    if (added && closes) {
        added = MHD_add_response_header(response, "Connection", "close") == MHD_YES;
    }
    if (!added) {
        MHD_destroy_response(response);
        return nullptr;
    }
    return response;
}

static bool same_text(const char *a, const char *b) {
    return a == b || (a != nullptr && b != nullptr && strcmp(a, b) == 0);
}

/* Ignores the status, which is not part of an MHD_Response. */
static bool same_reply(const struct http_reply *a, const struct http_reply *b) {
    bool same = a->length == b->length && (a->body == nullptr) == (b->body == nullptr) &&
                (a->body == nullptr || memcmp(a->body, b->body, a->length) == 0) &&
                same_text(a->content_type, b->content_type) && a->policy == b->policy &&
                a->header_count == b->header_count;
    for (size_t i = 0; i < a->header_count && same; i++) {
        same = strcmp(a->headers[i].name, b->headers[i].name) == 0 &&
               strcmp(a->headers[i].value, b->headers[i].value) == 0;
    }
    return same;
}

static void clear_cache(struct http_server *server) {
    if (server->cache.response != nullptr) {
        MHD_destroy_response(server->cache.response);
        server->cache.response = nullptr;
    }
}

/* Reuses the cached response if it is equal, because creating one takes longer than everything
 * else. Returns NULL if out of memory. */
static struct MHD_Response *response_for(struct http_server *server, struct http_reply *reply) {
    struct cached_reply *cache = &server->cache;
    bool closes = server->setup.idle_ms == 0 || server->closing;
    if (reply->repeat) {
        assert(cache->response != nullptr && reply->body == nullptr);
        return cache->response;
    }
    if (cache->response != nullptr && cache->closes == closes && same_reply(&cache->reply, reply)) {
        free(reply->body);
        return cache->response;
    }
    clear_cache(server);
    *cache = (struct cached_reply){
        .response = create_response(reply, closes), .reply = *reply, .closes = closes};
    return cache->response;
}

/* Loops and load balancers take any error for a no, so only the log can show their mistake.
 * Browsers ask for paths such as /favicon.ico by themselves. */
static void log_refusal(struct http_server *server, const struct http_request *request,
                        const struct http_reply *reply) {
    uint64_t suppressed = 0;
    if (reply->refusal.text[0] == '\0' || (request->from_browser && reply->status == 404)) {
        return;
    }
    if (log_allow(&server->refused_limit, REFUSED_EVERY_MS, &suppressed)) {
        log_event(LOG_WARN, "request-refused", LOG_TEXT("listener", server->setup.listener),
                  LOG_NUMBER("status", reply->status), LOG_TEXT("detail", reply->refusal.text),
                  LOG_NUMBER("suppressed", suppressed));
    }
}

/* Returns how long ago the last input arrived, or 0 if the kernel doesn't report that. A service
 * mesh that splices local sockets passes no data through TCP. `ato` is 0 then, and the age would be
 * that of the connection. The kernel counts in ticks of up to 10 ms, so a small age is noise. */
static unsigned input_age_ms(int fd) {
    struct tcp_info info = {};
    getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof info});
    return info.tcpi_ato != 0 && info.tcpi_last_data_recv >= 100 ? info.tcpi_last_data_recv : 0;
}

static enum MHD_Result answer(struct http_server *server, struct MHD_Connection *connection,
                              struct http_request *request) {
    struct http_reply reply = {.status = 0};
    if (connection_of(connection)->list == nullptr) {
        return MHD_NO; /* shut down */
    }
    request->host = nullptr;
    request->host_count = 0;
    MHD_get_connection_values(connection, MHD_HEADER_KIND, on_header, request);
    struct pollfd peer = {.fd = connection_of(connection)->fd, .events = POLLRDHUP};
    request->hung_up = request->hold != nullptr && poll(&peer, 1, 0) > 0;
    request->age_ms = request->method == HTTP_OTHER ? input_age_ms(peer.fd) : 0;
    request->may_repeat =
        server->cache.fresh && server->cache.response != nullptr && !server->closing;
    server->cache.fresh = false;
    server->setup.handle(server->setup.context, request, &reply);
    assert(request->may_repeat || !reply.repeat);
    if (reply.hold != nullptr) {
        hold_request(server, connection_of(connection), reply.hold);
        return MHD_YES;
    }
    log_refusal(server, request, &reply);
    struct MHD_Response *response = response_for(server, &reply);
    if (response == nullptr) {
        return MHD_NO;
    }
    server->cache.fresh = true;
    enum MHD_Result result = MHD_queue_response(connection, reply.status, response);
    if (reply.length > CACHED_BODY_MAX) {
        clear_cache(server);
    }
    return result;
}

/* The library has refused any value that is not a number. */
static bool announces_large_body(struct MHD_Connection *connection) {
    const char *length = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Content-Length");
    return length != nullptr && strtoull(length, nullptr, 10) > HTTP_BODY_MAX;
}

/* Called once after the headers, then for each part of the body, then once at the end. MHD_NO
 * closes the connection without a reply. */
static enum MHD_Result on_request(void *cls, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *,
                                  size_t *upload_data_size, void **con_cls) {
    (void)url; /* on_request_begin() has a copy that includes the query */
    struct http_exchange *exchange = *con_cls;
    struct http_request *request = &exchange->request;
    request->method_name = method;
    if (!exchange->seen) {
        exchange->seen = true;
        connection_of(connection)->answering = true;
        request->method = parse_method(method);
        request->needs_host = strcmp(version, "HTTP/1.0") != 0;
        const struct http_server *server = cls;
        bool read_body = request->method != HTTP_OTHER || server->setup.any_method;
        request->too_large = read_body && announces_large_body(connection);
        return read_body && !request->too_large ? MHD_YES : answer(cls, connection, request);
    }
    if (*upload_data_size > 0) {
        request->has_body = true;
        exchange->body_bytes += *upload_data_size;
        *upload_data_size = 0;
        /* Only chunks can get over the limit, and the library allows no reply among them. */
        return exchange->body_bytes <= HTTP_BODY_MAX ? MHD_YES : MHD_NO;
    }
    return answer(cls, connection, request);
}

static void on_request_end(void *cls, struct MHD_Connection *connection, void **con_cls,
                           enum MHD_RequestTerminationCode) {
    struct http_server *server = cls;
    struct http_exchange *exchange = *con_cls;
    if (exchange != nullptr && exchange->hold != nullptr) {
        exchange->hold->ended(exchange->hold);
    }
    *con_cls = nullptr;
    connection_of(connection)->exchange = nullptr;
    connection_of(connection)->answering = false;
    connection_move(server, connection_of(connection), &server->idle);
    server->input_since_sweep = true;
}

/* ---- Accepting ---- */

constexpr int ACCEPT_BATCH = 16; /* connections per loop iteration */
constexpr int ACCEPT_PAUSE_MS = 100;
constexpr int LOG_EVERY_MS = 10000;

static void run_library(struct http_server *server);

static void log_accept_failure(const struct http_server *server, int err) {
    static struct log_limit limit;
    uint64_t suppressed = 0;
    if (log_allow(&limit, LOG_EVERY_MS, &suppressed)) {
        log_event(LOG_WARN, "accept-failed", LOG_TEXT("listener", server->setup.listener),
                  LOG_TEXT("error", strerror(err)), LOG_NUMBER("suppressed", suppressed));
    }
}

static void on_accept(uv_poll_t *poll, int status, int events);

static void accept_start(struct http_server *server) {
    server->accept_again_ms = 0;
    for (size_t i = 0; i < server->accept_poll_count; i++) {
        uv_poll_start(&server->accept_polls[i], UV_READABLE, on_accept);
    }
}

/* While accept() fails, the listening socket stays readable, and the loop would spin. */
static void accept_pause(struct http_server *server, int err) {
    log_accept_failure(server, err);
    evict_one(server);
    for (size_t i = 0; i < server->accept_poll_count; i++) {
        uv_poll_stop(&server->accept_polls[i]);
    }
    server->accept_again_ms = uv_now(server->setup.loop) + ACCEPT_PAUSE_MS;
}

/* Returns 0 to continue, or an errno value to stop. */
static int accept_one(struct http_server *server, int listener) {
    struct sockaddr_storage address;
    socklen_t length = sizeof address;
    int fd = accept4(listener, (struct sockaddr *)&address, &length, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
        bool exhausted = errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM;
        return exhausted || errno == EAGAIN ? errno : 0;
    }
    if (server->connection_count + server->held_count >=
        server->connection_limit + server->hold_limit) {
        evict_one(server);
    }
    /* On failure, the library closes the descriptor and logs the reason. */
    MHD_add_connection(server->daemon, fd, (const struct sockaddr *)&address, length);
    return 0;
}

static void on_accept(uv_poll_t *poll, int status, int) {
    struct http_server *server = poll->data;
    size_t index = (size_t)(poll - server->accept_polls);
    int err = status < 0 ? -status : 0;
    for (int i = 0; i < ACCEPT_BATCH && err == 0; i++) {
        err = accept_one(server, server->listeners.sockets[index].fd);
    }
    if (err != 0 && err != EAGAIN) {
        accept_pause(server, err);
    }
    run_library(server);
}

/* ---- The library on the loop ---- */

static void on_handle_closed(uv_handle_t *handle) {
    struct http_server *server = handle->data;
    if (--server->open_handles > 0) {
        return;
    }
    void (*closed)(void *context) = server->closed;
    void *context = server->closed_context;
    free(server);
    if (closed != nullptr) {
        closed(context);
    }
}

static void destroy(struct http_server *server) {
    if (uv_is_closing((uv_handle_t *)&server->timer)) {
        return;
    }
    uv_poll_stop(&server->poll); /* before the library closes the descriptor */
    clear_cache(server);
    MHD_stop_daemon(server->daemon);
    server->daemon = nullptr;
    uv_close((uv_handle_t *)&server->poll, on_handle_closed);
    uv_close((uv_handle_t *)&server->timer, on_handle_closed);
}

/* Sets the timer to `next_ms`, or earlier if the library asks for it. */
static void set_timer(struct http_server *server, uint64_t next_ms) {
    uint64_t now_ms = uv_now(server->setup.loop);
    MHD_UNSIGNED_LONG_LONG library_ms = 0;
    if (MHD_get_timeout(server->daemon, &library_ms) == MHD_YES && now_ms + library_ms < next_ms) {
        next_ms = now_ms + library_ms;
    }
    if (next_ms == UINT64_MAX) {
        uv_timer_stop(&server->timer);
        return;
    }
    uint64_t left_ms = next_ms > now_ms ? next_ms - now_ms : 0;
    /* libuv runs a timer that its own callback sets to 0 before polling for I/O. A client that
     * sends without pause could then starve all others. */
    if (left_ms == 0 && server->in_timer) {
        left_ms = 1;
    }
    server->in_timer = false;
    uv_timer_start(&server->timer, on_timer, left_ms, 0);
}

static uint64_t enforce_limits(struct http_server *server) {
    uint64_t next_ms = UINT64_MAX;
    next_ms = close_expired(server, &server->busy, server->setup.request_ms, next_ms);
    next_ms = close_expired(server, &server->idle, server->setup.idle_ms, next_ms);
    next_ms = close_disconnected(server, next_ms);
    if (server->accept_again_ms != 0 && !server->closing) {
        if (server->accept_again_ms <= uv_now(server->setup.loop)) {
            accept_start(server);
        } else if (server->accept_again_ms < next_ms) {
            next_ms = server->accept_again_ms;
        }
    }
    return next_ms;
}

/* The only place that runs the library. Its epoll is edge-triggered, so its timeout must be checked
 * after each run: there may be unread data for which no event follows. */
static void run_library(struct http_server *server) {
    if (server->running || server->daemon == nullptr) {
        return;
    }
    server->running = true;
    if (server->closing) {
        resume_all(server); /* the library aborts if a connection is still suspended at the end */
    }
    server->run_again = false;
    MHD_run(server->daemon);
    server->cache.fresh = false;
    server->running = false;
    uint64_t next_ms = enforce_limits(server);
    if (server->closing) {
        shut_down_waiting(server);
        if (server->connection_count == 0 || uv_now(server->setup.loop) >= server->close_by_ms) {
            destroy(server);
            return;
        }
        next_ms = next_ms < server->close_by_ms ? next_ms : server->close_by_ms;
    }
    set_timer(server, server->run_again ? 0 : next_ms);
}

static void on_timer(uv_timer_t *timer) {
    struct http_server *server = timer->data;
    server->in_timer = true;
    run_library(server);
}

static void on_poll(uv_poll_t *poll, int, int) {
    struct http_server *server = poll->data;
    server->input_since_sweep = true;
    run_library(server);
}

/* ---- Starting and closing ---- */

constexpr int LIMIT_SLACK = 2 * ACCEPT_BATCH; /* shut down, but not yet closed by the library */
constexpr int LIMIT_MIN = 8;
constexpr int CLOSE_WITHIN_MS = 1000;
/* Each request has this many bytes for its request line, its headers and those of the reply. */
constexpr size_t POOL_BYTES = (size_t)16 * 1024;

/* Called when a connection starts, and just before it is closed. */
static void on_connection(void *cls, struct MHD_Connection *handle, void **context,
                          enum MHD_ConnectionNotificationCode code) {
    struct http_server *server = cls;
    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        struct connection *connection = memory_zeroed(1, sizeof *connection);
        connection->fd =
            MHD_get_connection_info(handle, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
        connection_add(server, connection, &server->busy);
        *context = connection;
        return;
    }
    struct connection *connection = *context;
    *context = nullptr;
    connection_remove(server, connection);
    free(connection);
}

[[gnu::format(printf, 2, 0)]] static void on_library_log(void *cls, const char *format,
                                                         va_list arguments) {
    const struct http_server *server = cls;
    char text[256];
    vsnprintf(text, sizeof text, format, arguments);
    text[strcspn(text, "\n")] = '\0';
    /* Debug level, because clients can trigger these messages. */
    log_event(LOG_DEBUG, "http-library", LOG_TEXT("listener", server->setup.listener),
              LOG_TEXT("text", text));
}

/* Leaves file descriptors for the other listeners and the store. */
static unsigned limit_connections(unsigned wanted, unsigned share) {
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur / share < wanted) {
        wanted = (unsigned)(files.rlim_cur / share);
    }
    return wanted > LIMIT_MIN ? wanted : LIMIT_MIN;
}

static struct MHD_Daemon *start_library(struct http_server *server) {
    /* These are passed as varargs, so their types must match exactly. */
    const unsigned limit = server->connection_limit + server->hold_limit + LIMIT_SLACK;
    const size_t pool_bytes = POOL_BYTES;
    unsigned flags = MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_USE_ERROR_LOG;
    if (server->hold_limit > 0) {
        flags |= MHD_ALLOW_SUSPEND_RESUME;
    }
    return MHD_start_daemon(flags, 0, nullptr, nullptr, on_request, server,
                            MHD_OPTION_EXTERNAL_LOGGER, on_library_log, server,
                            MHD_OPTION_CONNECTION_LIMIT, limit, MHD_OPTION_CONNECTION_MEMORY_LIMIT,
                            pool_bytes, MHD_OPTION_URI_LOG_CALLBACK, on_request_begin, server,
                            MHD_OPTION_NOTIFY_COMPLETED, on_request_end, server,
                            MHD_OPTION_NOTIFY_CONNECTION, on_connection, server, MHD_OPTION_END);
}

static int start_handles(struct http_server *server) {
    uv_loop_t *loop = server->setup.loop;
    uv_timer_init(loop, &server->timer);
    server->timer.data = server;
    server->poll.data = server;
    int fd = MHD_get_daemon_info(server->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
    int status = uv_poll_init(loop, &server->poll, fd);
    if (status != 0) {
        server->open_handles = 1;
        return status;
    }
    server->open_handles = 2;
    uv_poll_start(&server->poll, UV_READABLE, on_poll);
    for (size_t i = 0; i < server->listeners.count && status == 0; i++) {
        uv_poll_t *poll = &server->accept_polls[i];
        poll->data = server;
        status = uv_poll_init(loop, poll, server->listeners.sockets[i].fd);
        server->accept_poll_count += status == 0;
    }
    server->open_handles += (unsigned)server->accept_poll_count;
    return status;
}

static void stop_listening(struct http_server *server) {
    for (size_t i = 0; i < server->accept_poll_count; i++) {
        uv_poll_stop(&server->accept_polls[i]);
        uv_close((uv_handle_t *)&server->accept_polls[i], on_handle_closed);
    }
    server->accept_poll_count = 0;
    listen_close(&server->listeners);
}

static struct http_server *fail(struct http_server *server, int err, struct error *error) {
    error_set(error, "%s: cannot start the HTTP server: %s", server->setup.option, strerror(err));
    if (server->open_handles == 0) {
        listen_close(&server->listeners);
        free(server);
        return nullptr;
    }
    stop_listening(server);
    if (server->open_handles == 1) { /* only the timer: uv_poll_init() failed */
        MHD_stop_daemon(server->daemon);
        server->daemon = nullptr;
        uv_close((uv_handle_t *)&server->timer, on_handle_closed);
    } else {
        destroy(server);
    }
    return nullptr;
}

struct http_server *http_server_create(const struct http_server_setup *setup, struct error *error) {
    struct listen_set listeners;
    if (!listen_open(&listeners, setup->option, setup->host, setup->port, error)) {
        return nullptr;
    }
    struct http_server *server = memory_zeroed(1, sizeof *server);
    server->setup = *setup;
    server->listeners = listeners;
    server->connection_limit = limit_connections(setup->connection_limit, 4);
    server->hold_limit = setup->hold_limit > 0 ? limit_connections(setup->hold_limit, 8) : 0;
    server->daemon = start_library(server);
    if (server->daemon == nullptr) {
        return fail(server, errno != 0 ? errno : ENOMEM, error);
    }
    int status = start_handles(server);
    if (status != 0) {
        return fail(server, -status, error);
    }
    accept_start(server);
    for (size_t i = 0; i < listeners.count; i++) {
        log_event(LOG_INFO, "listening", LOG_TEXT("listener", setup->listener),
                  LOG_TEXT("address", listeners.sockets[i].address),
                  LOG_NUMBER("port", listeners.sockets[i].port));
    }
    return server;
}

bool http_server_is_loopback(const struct http_server *server) {
    return server->listeners.loopback;
}

uint16_t http_server_port(const struct http_server *server) {
    return server->listeners.sockets[0].port;
}

void http_server_close(struct http_server *server, void (*closed)(void *context), void *context) {
    assert(!server->closing && !server->running);
    server->closed = closed;
    server->closed_context = context;
    server->closing = true;
    server->close_by_ms = uv_now(server->setup.loop) + CLOSE_WITHIN_MS;
    stop_listening(server);
    uv_timer_start(&server->timer, on_timer, 0, 0);
}

/* ---- For handlers ---- */

void http_reply_header(struct http_reply *reply, const char *name, const char *format, ...) {
    assert(reply->header_count < HTTP_HEADERS_MAX);
    struct http_header *header = &reply->headers[reply->header_count++];
    header->name = name;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(header->value, sizeof header->value, format, arguments);
    va_end(arguments);
}

void http_reply_text(struct http_reply *reply, const char *content_type, const char *text) {
    free(reply->body);
    reply->content_type = content_type;
    reply->body = memory_text(text);
    reply->length = strlen(text);
}

bool http_server_decode(const char *segment, size_t length, char *text, size_t size) {
    size_t used = 0;
    for (const char *end = segment + length; segment < end;) {
        int c = parse_percent(&segment, end);
        if (c < 0x20 || c == 0x7f || used + 1 >= size) {
            return false;
        }
        text[used++] = (char)c;
    }
    text[used] = '\0';
    return true;
}

bool http_server_join_slashes(const char *path, char *joined, size_t size) {
    size_t length = 0;
    bool changed = false;
    for (; *path != '\0'; path++) {
        if (path[0] == '/' && (path[1] == '/' || (path[1] == '\0' && length > 0))) {
            changed = true;
        } else if (length + 1 < size) {
            joined[length++] = *path;
        } else {
            return false;
        }
    }
    joined[length] = '\0';
    return changed;
}

bool http_server_host_is_local(const char *host) {
    static const char localhost[] = "localhost";
    struct authority_host parsed;
    enum authority_result result = authority_parse_host(span_of(host), 0, &parsed);
    /* The value of the port does not matter here. */
    if ((result != AUTHORITY_VALID && parsed.port_digits == 0) ||
        parsed.port_digits > AUTHORITY_PORT_DIGITS_MAX) {
        return false;
    }
    return authority_is_loopback(&parsed) ||
           (parsed.name.length == strlen(localhost) &&
            strncasecmp(host, localhost, parsed.name.length) == 0);
}
