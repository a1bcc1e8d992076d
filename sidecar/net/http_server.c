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
struct http_server_exchange {
    struct MHD_Connection *handle;
    struct http_server_request request;
    struct http_server_hold *hold; /* not NULL: was held, and `ended` not yet called */
    size_t body_bytes;             /* discarded so far */
    bool seen;                     /* on_request() has seen the headers */
    char
        target[HTTP_SERVER_TARGET_MAX + 1]; /* last, because all above is zeroed for each request */
};

struct connection {
    struct list_link link;
    struct list *list;                     /* NULL: shut down, to be closed by the library */
    uint64_t since_ms;                     /* uv_now() when added to its list */
    struct http_server_exchange *exchange; /* the current request, or NULL; points to `buffer` */
    struct http_server_exchange buffer;
    int fd;
    bool answering; /* between the headers of a request and the end of its reply */
};

/* The latest reply. Clients often repeat a request before anything has changed. */
struct cached_reply {
    struct MHD_Response *response;  /* NULL: none; owns the body */
    struct http_server_reply reply; /* its source */
    bool closes;                    /* with "Connection: close" */
    bool fresh;                     /* from the handler's last call, in this run of the library */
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

static unsigned *count_of(struct http_server *http_server, const struct list *list) {
    return list == &http_server->held ? &http_server->held_count : &http_server->connection_count;
}

static struct connection *oldest(const struct list *list) {
    return LIST_ITEM(list->first, connection, link);
}

static void connection_remove(struct http_server *http_server, struct connection *connection) {
    struct list *list = connection->list;
    if (list == nullptr) {
        return;
    }
    list_remove(list, &connection->link);
    connection->list = nullptr;
    --*count_of(http_server, list);
}

static void connection_add(struct http_server *http_server, struct connection *connection,
                           struct list *list) {
    assert(connection->list == nullptr);
    connection->list = list;
    connection->since_ms = uv_now(http_server->setup.loop);
    list_append(list, &connection->link);
    ++*count_of(http_server, list);
}

/* Does nothing if the connection has been shut down. */
static void connection_move(struct http_server *http_server, struct connection *connection,
                            struct list *list) {
    if (connection->list != nullptr) {
        connection_remove(http_server, connection);
        connection_add(http_server, connection, list);
    }
}

/* The descriptor belongs to the library, which closes it on its next run. */
static void shut_down(struct http_server *http_server, struct connection *connection) {
    assert(connection->list != nullptr);
    connection_remove(http_server, connection);
    shutdown(connection->fd, SHUT_RDWR);
}

static void shut_down_waiting_in(struct http_server *http_server, struct list *list) {
    LIST_EACH (one, list, connection, link) {
        if (!one->answering) {
            shut_down(http_server, one);
        }
    }
}

/* Closes all connections without a reply in progress. */
static void shut_down_waiting(struct http_server *http_server) {
    shut_down_waiting_in(http_server, &http_server->idle);
    shut_down_waiting_in(http_server, &http_server->busy);
}

static void evict_one(struct http_server *http_server) {
    struct connection *victim =
        oldest(list_is_empty(&http_server->idle) ? &http_server->busy : &http_server->idle);
    if (victim != nullptr) {
        shut_down(http_server, victim);
    }
}

/* Closes connections that have been in the list for `limit_ms`. Returns the time of the next check,
 * or `next_ms` if that is earlier. */
static uint64_t close_expired(struct http_server *http_server, struct list *list, unsigned limit_ms,
                              uint64_t next_ms) {
    uint64_t now_ms = uv_now(http_server->setup.loop);
    while (!list_is_empty(list) && oldest(list)->since_ms + limit_ms <= now_ms) {
        shut_down(http_server, oldest(list));
    }
    if (!list_is_empty(list) && oldest(list)->since_ms + limit_ms < next_ms) {
        next_ms = oldest(list)->since_ms + limit_ms;
    }
    return next_ms;
}

static void on_timer(uv_timer_t *timer);

/* Runs the library in the next loop iteration. */
static void run_soon(struct http_server *http_server) {
    http_server->run_again = true; /* we may be inside run_library(), which sets the timer */
    uv_timer_start(&http_server->timer, on_timer, 0, 0);
}

bool http_server_can_hold(const struct http_server *http_server) {
    return !http_server->closing && http_server->held_count < http_server->hold_limit;
}

static void hold_request(struct http_server *http_server, struct connection *connection,
                         struct http_server_hold *hold) {
    assert(connection->exchange->hold == nullptr && hold->ended != nullptr);
    hold->exchange = connection->exchange;
    connection->exchange->hold = hold;
    connection->exchange->request.hold = hold;
    connection_move(http_server, connection, &http_server->held);
    MHD_suspend_connection(connection->exchange->handle);
}

static void resume(struct http_server *http_server, struct connection *connection) {
    assert(connection->list == &http_server->held);
    connection_move(http_server, connection, &http_server->busy);
    MHD_resume_connection(connection->exchange->handle);
}

void http_server_resume(struct http_server *http_server, struct http_server_hold *hold) {
    assert(!http_server->running && hold->exchange != nullptr);
    struct connection *connection =
        MHD_get_connection_info(hold->exchange->handle, MHD_CONNECTION_INFO_SOCKET_CONTEXT)
            ->socket_context;
    if (connection->list != &http_server->held) {
        return; /* already resumed, or the client has disconnected */
    }
    resume(http_server, connection);
    run_soon(http_server);
}

static void resume_all(struct http_server *http_server) {
    while (!list_is_empty(&http_server->held)) {
        resume(http_server, oldest(&http_server->held));
    }
}

static bool peer_has_closed(const struct connection *connection) {
    char byte;
    return recv(connection->fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) == 0;
}

/* The library ignores suspended connections, and closes them only once they are resumed. A
 * half-closed peer may still be reading, so it gets its reply now. */
static void check_held(struct http_server *http_server) {
    LIST_EACH (one, &http_server->held, connection, link) {
        struct pollfd peer = {.fd = one->fd, .events = POLLRDHUP};
        if (poll(&peer, 1, 0) <= 0) {
            continue;
        }
        if ((peer.revents & (POLLHUP | POLLERR)) != 0) {
            shut_down(http_server, one);
            MHD_resume_connection(one->exchange->handle);
        } else {
            resume(http_server, one);
        }
        run_soon(http_server);
    }
}

/* Closes connections whose peer has disconnected. The library misses an end of stream that arrives
 * with the last bytes it reads: its epoll is edge-triggered, and no further event follows. It does
 * notice a later end, so silent connections need no further checks. Returns the time of the next
 * check, or `next_ms` if that is earlier. */
static uint64_t close_disconnected(struct http_server *http_server, uint64_t next_ms) {
    bool may_have_missed_end = http_server->input_since_sweep && !list_is_empty(&http_server->idle);
    if (!may_have_missed_end && list_is_empty(&http_server->held)) {
        return next_ms;
    }
    uint64_t now_ms = uv_now(http_server->setup.loop);
    if (now_ms >= http_server->sweep_ms) {
        http_server->sweep_ms = now_ms + SWEEP_EVERY_MS;
        http_server->input_since_sweep = false;
        check_held(http_server);
        LIST_EACH (one, &http_server->idle, connection, link) {
            if (peer_has_closed(one)) {
                shut_down(http_server, one);
            }
        }
    }
    return http_server->sweep_ms < next_ms ? http_server->sweep_ms : next_ms;
}

/* ---- Requests and replies ---- */

constexpr int CACHED_BODY_MAX = 2048; /* longer replies are not worth the memory */
constexpr int REFUSED_EVERY_MS = 60000;

static struct connection *connection_of(struct MHD_Connection *handle) {
    return MHD_get_connection_info(handle, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

/* Called after the request line. Returns the *con_cls for on_request() and on_request_end(). */
static void *on_request_begin(void *cls, const char *uri, struct MHD_Connection *connection) {
    struct http_server *http_server = cls;
    connection_move(http_server, connection_of(connection), &http_server->busy);

    struct http_server_exchange *exchange = &connection_of(connection)->buffer;
    memset(exchange, 0, offsetof(struct http_server_exchange, target));
    exchange->handle = connection;
    connection_of(connection)->exchange = exchange;
    size_t length = uri != nullptr ? strnlen(uri, HTTP_SERVER_TARGET_MAX + 1) : 0;
    if (length > HTTP_SERVER_TARGET_MAX) {
        exchange->request.too_long = true;
        length = HTTP_SERVER_TARGET_MAX;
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
    struct http_server_request *request = cls;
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

static enum http_server_method parse_method(const char *method) {
    if (strcmp(method, "GET") == 0) {
        return HTTP_SERVER_GET;
    }
    if (strcmp(method, "HEAD") == 0) {
        return HTTP_SERVER_HEAD;
    }
    return strcmp(method, "OPTIONS") == 0 ? HTTP_SERVER_OPTIONS : HTTP_SERVER_OTHER;
}

/* Returns NULL if out of memory. Takes ownership of the body. */
static struct MHD_Response *create_response(const struct http_server_reply *reply, bool closes) {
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
static bool same_reply(const struct http_server_reply *a, const struct http_server_reply *b) {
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

static void clear_cache(struct http_server *http_server) {
    if (http_server->cache.response != nullptr) {
        MHD_destroy_response(http_server->cache.response);
        http_server->cache.response = nullptr;
    }
}

/* Reuses the cached response if it is equal, because creating one takes longer than everything
 * else. Returns NULL if out of memory. */
static struct MHD_Response *response_for(struct http_server *http_server,
                                         struct http_server_reply *reply) {
    struct cached_reply *cache = &http_server->cache;
    bool closes = http_server->setup.idle_ms == 0 || http_server->closing;
    if (reply->repeat) {
        assert(cache->response != nullptr && reply->body == nullptr);
        return cache->response;
    }
    if (cache->response != nullptr && cache->closes == closes && same_reply(&cache->reply, reply)) {
        free(reply->body);
        return cache->response;
    }
    clear_cache(http_server);
    *cache = (struct cached_reply){
        .response = create_response(reply, closes), .reply = *reply, .closes = closes};
    return cache->response;
}

/* Loops and load balancers take any error for a no, so only the log can show their mistake.
 * Browsers ask for paths such as /favicon.ico by themselves. */
static void log_refusal(struct http_server *http_server, const struct http_server_request *request,
                        const struct http_server_reply *reply) {
    uint64_t suppressed = 0;
    if (reply->refusal.text[0] == '\0' || (request->from_browser && reply->status == 404)) {
        return;
    }
    if (log_allow(&http_server->refused_limit, REFUSED_EVERY_MS, &suppressed)) {
        log_event(LOG_WARN, "request-refused", LOG_TEXT("listener", http_server->setup.listener),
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

static enum MHD_Result answer(struct http_server *http_server, struct MHD_Connection *connection,
                              struct http_server_request *request) {
    struct http_server_reply reply = {.status = 0};
    if (connection_of(connection)->list == nullptr) {
        return MHD_NO; /* shut down */
    }
    request->host = nullptr;
    request->host_count = 0;
    MHD_get_connection_values(connection, MHD_HEADER_KIND, on_header, request);
    struct pollfd peer = {.fd = connection_of(connection)->fd, .events = POLLRDHUP};
    request->hung_up = request->hold != nullptr && poll(&peer, 1, 0) > 0;
    request->age_ms = request->method == HTTP_SERVER_OTHER ? input_age_ms(peer.fd) : 0;
    request->may_repeat =
        http_server->cache.fresh && http_server->cache.response != nullptr && !http_server->closing;
    http_server->cache.fresh = false;
    http_server->setup.handle(http_server->setup.context, request, &reply);
    assert(request->may_repeat || !reply.repeat);
    if (reply.hold != nullptr) {
        hold_request(http_server, connection_of(connection), reply.hold);
        return MHD_YES;
    }
    log_refusal(http_server, request, &reply);
    struct MHD_Response *response = response_for(http_server, &reply);
    if (response == nullptr) {
        return MHD_NO;
    }
    http_server->cache.fresh = true;
    enum MHD_Result result = MHD_queue_response(connection, reply.status, response);
    if (reply.length > CACHED_BODY_MAX) {
        clear_cache(http_server);
    }
    return result;
}

/* The library has refused any value that is not a number. */
static bool announces_large_body(struct MHD_Connection *connection) {
    const char *length = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Content-Length");
    return length != nullptr && strtoull(length, nullptr, 10) > HTTP_SERVER_BODY_MAX;
}

/* Called once after the headers, then for each part of the body, then once at the end. MHD_NO
 * closes the connection without a reply. */
static enum MHD_Result on_request(void *cls, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *,
                                  size_t *upload_data_size, void **con_cls) {
    (void)url; /* on_request_begin() has a copy that includes the query */
    struct http_server_exchange *exchange = *con_cls;
    struct http_server_request *request = &exchange->request;
    request->method_name = method;
    if (!exchange->seen) {
        exchange->seen = true;
        connection_of(connection)->answering = true;
        request->method = parse_method(method);
        request->needs_host = strcmp(version, "HTTP/1.0") != 0;
        const struct http_server *http_server = cls;
        bool read_body = request->method != HTTP_SERVER_OTHER || http_server->setup.any_method;
        request->too_large = read_body && announces_large_body(connection);
        return read_body && !request->too_large ? MHD_YES : answer(cls, connection, request);
    }
    if (*upload_data_size > 0) {
        request->has_body = true;
        exchange->body_bytes += *upload_data_size;
        *upload_data_size = 0;
        /* Only chunks can get over the limit, and the library allows no reply among them. */
        return exchange->body_bytes <= HTTP_SERVER_BODY_MAX ? MHD_YES : MHD_NO;
    }
    return answer(cls, connection, request);
}

static void on_request_end(void *cls, struct MHD_Connection *connection, void **con_cls,
                           enum MHD_RequestTerminationCode) {
    struct http_server *http_server = cls;
    struct http_server_exchange *exchange = *con_cls;
    if (exchange != nullptr && exchange->hold != nullptr) {
        exchange->hold->ended(exchange->hold);
    }
    *con_cls = nullptr;
    connection_of(connection)->exchange = nullptr;
    connection_of(connection)->answering = false;
    connection_move(http_server, connection_of(connection), &http_server->idle);
    http_server->input_since_sweep = true;
}

/* ---- Accepting ---- */

constexpr int ACCEPT_BATCH = 16; /* connections per loop iteration */
constexpr int ACCEPT_PAUSE_MS = 100;
constexpr int LOG_EVERY_MS = 10000;

static void run_library(struct http_server *http_server);

static void log_accept_failure(const struct http_server *http_server, int err) {
    static struct log_limit limit;
    uint64_t suppressed = 0;
    if (log_allow(&limit, LOG_EVERY_MS, &suppressed)) {
        log_event(LOG_WARN, "accept-failed", LOG_TEXT("listener", http_server->setup.listener),
                  LOG_TEXT("error", strerror(err)), LOG_NUMBER("suppressed", suppressed));
    }
}

static void on_accept(uv_poll_t *poll, int status, int events);

static void accept_start(struct http_server *http_server) {
    http_server->accept_again_ms = 0;
    for (size_t i = 0; i < http_server->accept_poll_count; i++) {
        uv_poll_start(&http_server->accept_polls[i], UV_READABLE, on_accept);
    }
}

/* While accept() fails, the listening socket stays readable, and the loop would spin. */
static void accept_pause(struct http_server *http_server, int err) {
    log_accept_failure(http_server, err);
    evict_one(http_server);
    for (size_t i = 0; i < http_server->accept_poll_count; i++) {
        uv_poll_stop(&http_server->accept_polls[i]);
    }
    http_server->accept_again_ms = uv_now(http_server->setup.loop) + ACCEPT_PAUSE_MS;
}

/* Returns 0 to continue, or an errno value to stop. */
static int accept_one(struct http_server *http_server, int listener) {
    struct sockaddr_storage address;
    socklen_t length = sizeof address;
    int fd = accept4(listener, (struct sockaddr *)&address, &length, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd < 0) {
        bool exhausted = errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM;
        return exhausted || errno == EAGAIN ? errno : 0;
    }
    if (http_server->connection_count + http_server->held_count >=
        http_server->connection_limit + http_server->hold_limit) {
        evict_one(http_server);
    }
    /* On failure, the library closes the descriptor and logs the reason. */
    MHD_add_connection(http_server->daemon, fd, (const struct sockaddr *)&address, length);
    return 0;
}

static void on_accept(uv_poll_t *poll, int status, int) {
    struct http_server *http_server = poll->data;
    size_t index = (size_t)(poll - http_server->accept_polls);
    int err = status < 0 ? -status : 0;
    for (int i = 0; i < ACCEPT_BATCH && err == 0; i++) {
        err = accept_one(http_server, http_server->listeners.sockets[index].fd);
    }
    if (err != 0 && err != EAGAIN) {
        accept_pause(http_server, err);
    }
    run_library(http_server);
}

/* ---- The library on the loop ---- */

static void on_handle_closed(uv_handle_t *handle) {
    struct http_server *http_server = handle->data;
    if (--http_server->open_handles > 0) {
        return;
    }
    void (*closed)(void *context) = http_server->closed;
    void *context = http_server->closed_context;
    free(http_server);
    if (closed != nullptr) {
        closed(context);
    }
}

static void destroy(struct http_server *http_server) {
    if (uv_is_closing((uv_handle_t *)&http_server->timer)) {
        return;
    }
    uv_poll_stop(&http_server->poll); /* before the library closes the descriptor */
    clear_cache(http_server);
    MHD_stop_daemon(http_server->daemon);
    http_server->daemon = nullptr;
    uv_close((uv_handle_t *)&http_server->poll, on_handle_closed);
    uv_close((uv_handle_t *)&http_server->timer, on_handle_closed);
}

/* Sets the timer to `next_ms`, or earlier if the library asks for it. */
static void set_timer(struct http_server *http_server, uint64_t next_ms) {
    uint64_t now_ms = uv_now(http_server->setup.loop);
    MHD_UNSIGNED_LONG_LONG library_ms = 0;
    if (MHD_get_timeout(http_server->daemon, &library_ms) == MHD_YES &&
        now_ms + library_ms < next_ms) {
        next_ms = now_ms + library_ms;
    }
    if (next_ms == UINT64_MAX) {
        uv_timer_stop(&http_server->timer);
        return;
    }
    uint64_t left_ms = next_ms > now_ms ? next_ms - now_ms : 0;
    /* libuv runs a timer that its own callback sets to 0 before polling for I/O. A client that
     * sends without pause could then starve all others. */
    if (left_ms == 0 && http_server->in_timer) {
        left_ms = 1;
    }
    http_server->in_timer = false;
    uv_timer_start(&http_server->timer, on_timer, left_ms, 0);
}

static uint64_t enforce_limits(struct http_server *http_server) {
    uint64_t next_ms = UINT64_MAX;
    next_ms =
        close_expired(http_server, &http_server->busy, http_server->setup.request_ms, next_ms);
    next_ms = close_expired(http_server, &http_server->idle, http_server->setup.idle_ms, next_ms);
    next_ms = close_disconnected(http_server, next_ms);
    if (http_server->accept_again_ms != 0 && !http_server->closing) {
        if (http_server->accept_again_ms <= uv_now(http_server->setup.loop)) {
            accept_start(http_server);
        } else if (http_server->accept_again_ms < next_ms) {
            next_ms = http_server->accept_again_ms;
        }
    }
    return next_ms;
}

/* The only place that runs the library. Its epoll is edge-triggered, so its timeout must be checked
 * after each run: there may be unread data for which no event follows. */
static void run_library(struct http_server *http_server) {
    if (http_server->running || http_server->daemon == nullptr) {
        return;
    }
    http_server->running = true;
    if (http_server->closing) {
        resume_all(
            http_server); /* the library aborts if a connection is still suspended at the end */
    }
    http_server->run_again = false;
    MHD_run(http_server->daemon);
    http_server->cache.fresh = false;
    http_server->running = false;
    uint64_t next_ms = enforce_limits(http_server);
    if (http_server->closing) {
        shut_down_waiting(http_server);
        if (http_server->connection_count == 0 ||
            uv_now(http_server->setup.loop) >= http_server->close_by_ms) {
            destroy(http_server);
            return;
        }
        next_ms = next_ms < http_server->close_by_ms ? next_ms : http_server->close_by_ms;
    }
    set_timer(http_server, http_server->run_again ? 0 : next_ms);
}

static void on_timer(uv_timer_t *timer) {
    struct http_server *http_server = timer->data;
    http_server->in_timer = true;
    run_library(http_server);
}

static void on_poll(uv_poll_t *poll, int, int) {
    struct http_server *http_server = poll->data;
    http_server->input_since_sweep = true;
    run_library(http_server);
}

/* ---- Starting and closing ---- */

constexpr int LIMIT_SLACK = 2 * ACCEPT_BATCH; /* shut down, but not yet closed by the library */
constexpr int LIMIT_MIN = 8;
constexpr int CLOSE_WITHIN_MS = 1000;
/* Per request: request line, headers, reply headers. */
constexpr size_t POOL_BYTES = (size_t)16 * 1024;

/* Called when a connection starts, and just before it is closed. */
static void on_connection(void *cls, struct MHD_Connection *handle, void **context,
                          enum MHD_ConnectionNotificationCode code) {
    struct http_server *http_server = cls;
    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        struct connection *connection = memory_zeroed(1, sizeof *connection);
        connection->fd =
            MHD_get_connection_info(handle, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
        connection_add(http_server, connection, &http_server->busy);
        *context = connection;
        return;
    }
    struct connection *connection = *context;
    *context = nullptr;
    connection_remove(http_server, connection);
    free(connection);
}

[[gnu::format(printf, 2, 0)]] static void on_library_log(void *cls, const char *format,
                                                         va_list arguments) {
    const struct http_server *http_server = cls;
    char text[256];
    vsnprintf(text, sizeof text, format, arguments);
    text[strcspn(text, "\n")] = '\0';
    /* Debug level, because clients can trigger these messages. */
    log_event(LOG_DEBUG, "http-library", LOG_TEXT("listener", http_server->setup.listener),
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

static struct MHD_Daemon *start_library(struct http_server *http_server) {
    /* These are passed as varargs, so their types must match exactly. */
    const unsigned limit = http_server->connection_limit + http_server->hold_limit + LIMIT_SLACK;
    const size_t pool_bytes = POOL_BYTES;
    unsigned flags = MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_USE_ERROR_LOG;
    if (http_server->hold_limit > 0) {
        flags |= MHD_ALLOW_SUSPEND_RESUME;
    }
    return MHD_start_daemon(
        flags, 0, nullptr, nullptr, on_request, http_server, MHD_OPTION_EXTERNAL_LOGGER,
        on_library_log, http_server, MHD_OPTION_CONNECTION_LIMIT, limit,
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, pool_bytes, MHD_OPTION_URI_LOG_CALLBACK,
        on_request_begin, http_server, MHD_OPTION_NOTIFY_COMPLETED, on_request_end, http_server,
        MHD_OPTION_NOTIFY_CONNECTION, on_connection, http_server, MHD_OPTION_END);
}

static int start_handles(struct http_server *http_server) {
    uv_loop_t *loop = http_server->setup.loop;
    uv_timer_init(loop, &http_server->timer);
    http_server->timer.data = http_server;
    http_server->poll.data = http_server;
    int fd = MHD_get_daemon_info(http_server->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
    int status = uv_poll_init(loop, &http_server->poll, fd);
    if (status != 0) {
        http_server->open_handles = 1;
        return status;
    }
    http_server->open_handles = 2;
    uv_poll_start(&http_server->poll, UV_READABLE, on_poll);
    for (size_t i = 0; i < http_server->listeners.count && status == 0; i++) {
        uv_poll_t *poll = &http_server->accept_polls[i];
        poll->data = http_server;
        status = uv_poll_init(loop, poll, http_server->listeners.sockets[i].fd);
        http_server->accept_poll_count += status == 0;
    }
    http_server->open_handles += (unsigned)http_server->accept_poll_count;
    return status;
}

static void stop_listening(struct http_server *http_server) {
    for (size_t i = 0; i < http_server->accept_poll_count; i++) {
        uv_poll_stop(&http_server->accept_polls[i]);
        uv_close((uv_handle_t *)&http_server->accept_polls[i], on_handle_closed);
    }
    http_server->accept_poll_count = 0;
    listen_close(&http_server->listeners);
}

static struct http_server *fail(struct http_server *http_server, int err, struct error *error) {
    error_set(error, "%s: cannot start the HTTP server: %s", http_server->setup.option,
              strerror(err));
    if (http_server->open_handles == 0) {
        listen_close(&http_server->listeners);
        free(http_server);
        return nullptr;
    }
    stop_listening(http_server);
    if (http_server->open_handles == 1) { /* only the timer: uv_poll_init() failed */
        MHD_stop_daemon(http_server->daemon);
        http_server->daemon = nullptr;
        uv_close((uv_handle_t *)&http_server->timer, on_handle_closed);
    } else {
        destroy(http_server);
    }
    return nullptr;
}

struct http_server *http_server_create(const struct http_server_setup *setup, struct error *error) {
    struct listen_set listeners;
    if (!listen_open(&listeners, setup->option, setup->host, setup->port, error)) {
        return nullptr;
    }
    struct http_server *http_server = memory_zeroed(1, sizeof *http_server);
    http_server->setup = *setup;
    http_server->listeners = listeners;
    http_server->connection_limit = limit_connections(setup->connection_limit, 4);
    http_server->hold_limit = setup->hold_limit > 0 ? limit_connections(setup->hold_limit, 8) : 0;
    http_server->daemon = start_library(http_server);
    if (http_server->daemon == nullptr) {
        return fail(http_server, errno != 0 ? errno : ENOMEM, error);
    }
    int status = start_handles(http_server);
    if (status != 0) {
        return fail(http_server, -status, error);
    }
    accept_start(http_server);
    for (size_t i = 0; i < listeners.count; i++) {
        log_event(LOG_INFO, "listening", LOG_TEXT("listener", setup->listener),
                  LOG_TEXT("address", listeners.sockets[i].address),
                  LOG_NUMBER("port", listeners.sockets[i].port));
    }
    return http_server;
}

bool http_server_is_loopback(const struct http_server *http_server) {
    return http_server->listeners.loopback;
}

uint16_t http_server_port(const struct http_server *http_server) {
    return http_server->listeners.sockets[0].port;
}

void http_server_close(struct http_server *http_server, void (*closed)(void *context),
                       void *context) {
    assert(!http_server->closing && !http_server->running);
    http_server->closed = closed;
    http_server->closed_context = context;
    http_server->closing = true;
    http_server->close_by_ms = uv_now(http_server->setup.loop) + CLOSE_WITHIN_MS;
    stop_listening(http_server);
    uv_timer_start(&http_server->timer, on_timer, 0, 0);
}

/* ---- For handlers ---- */

void http_server_reply_header(struct http_server_reply *reply, const char *name, const char *format,
                              ...) {
    assert(reply->header_count < HTTP_SERVER_HEADERS_MAX);
    struct http_server_header *header = &reply->headers[reply->header_count++];
    header->name = name;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(header->value, sizeof header->value, format, arguments);
    va_end(arguments);
}

void http_server_reply_text(struct http_server_reply *reply, const char *content_type,
                            const char *text) {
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
