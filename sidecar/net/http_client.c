#include "net/http_client.h"

#include "base/clock.h"
#include "base/error.h"
#include "base/handles.h"
#include "base/list.h"
#include "base/memory.h"
#include "base/parse.h"
#include "base/timer.h"
#include "net/resolver.h"
#include "net/tls.h"

#include <arpa/inet.h>
#include <assert.h>
#include <curl/curl.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int HEAD_SIZE_MAX = 65536; /* status line and headers of a reply */
constexpr int RETRY_AFTER_MAX_S = 3600;
constexpr long CONNECTIONS_KEPT = 96L;
#define NOT_HTTP "the response is not HTTP/1"

/* A host name and port that requests were sent to, with its addresses. */
struct server {
    struct list_link link;
    struct http_client *client;
    struct resolver resolver;
    struct lookup *lookup;      /* NULL: none in progress */
    struct addresses addresses; /* none: unknown */
    size_t failures;            /* of requests */
    bool fixed;                 /* needs no lookup */
};

/* A socket of libcurl. */
struct watch {
    struct list_link link;
    struct http_client *client;
    uv_poll_t poll;
    curl_socket_t fd;
    int events;
};

struct http_transfer {
    struct list_link link;
    struct http_client *client;
    struct http_client_request request; /* only numbers and callbacks are valid */
    CURL *easy;
    struct curl_slist *headers;
    struct curl_slist *addresses;
    struct server *server;  /* NULL: the URL has an IP address */
    int64_t deadline_ns;    /* BOOTTIME */
    size_t server_failures; /* at its start; requests that fail together count once */
    bool waiting;           /* for the server's addresses */
    bool finished;
    bool at_status_line; /* the next line of the head is a status line */
    int status;
    CURLcode result;
    size_t head_size;
    char *body; /* of a stream: not yet delivered */
    size_t size, capacity;
    struct error error;            /* empty: none */
    char details[CURL_ERROR_SIZE]; /* from libcurl */
};

struct http_client {
    uv_loop_t *loop;
    const struct tls *tls;
    CURLM *multi;          /* NULL until the first request */
    uv_timer_t wake;       /* libcurl's timer */
    struct timer deadline; /* the next one of a request */
    int64_t retired_ns;    /* see http_client_retire(); 0: never */
    struct list transfers, servers, watches;
    struct open_handles handles;
};

static void fail(struct http_transfer *transfer, const char *why) {
    if (transfer->error.text[0] == '\0') {
        error_set(&transfer->error, "%s", why);
    }
}

static int64_t deadline_of(const struct http_transfer *transfer) {
    return clock_now().boot_ns + (int64_t)transfer->request.timeout_ms * NS_PER_MS;
}

/* --- Addresses of servers --------------------------------------------------------------------- */

/*
 * libcurl never looks up a name: its own lookups would block the loop when they are cancelled. It
 * gets the addresses instead. They are looked up again after each failure, but a request waits only
 * for the first lookup. So a hanging name server does no harm once an address is known.
 */

/* Writes "HOST:PORT:ADDRESS,ADDRESS", as libcurl wants it. */
static void format_addresses(const struct server *server, char *text, size_t size) {
    int length =
        snprintf(text, size, "%s:%u:", server->resolver.host, (unsigned)server->resolver.port);
    for (size_t i = 0; i < server->addresses.count; i++) {
        const struct sockaddr_storage *address =
            &server->addresses.list[(server->failures + i) % server->addresses.count];
        char ip[INET6_ADDRSTRLEN];
        address_format_ip(address, ip, sizeof ip);
        length +=
            snprintf(text + length, size - (size_t)length,
                     address->ss_family == AF_INET6 ? "%s[%s]" : "%s%s", i > 0 ? "," : "", ip);
        assert((size_t)length < size);
    }
}

static void begin(struct http_transfer *transfer);
static void deliver(struct http_client *client);

static void on_lookup(void *context, const struct addresses *addresses, const char *why) {
    struct server *server = context;
    struct http_client *client = server->client;
    server->lookup = nullptr;
    if (addresses != nullptr) {
        server->addresses = *addresses;
    }
    LIST_EACH (transfer, &client->transfers, struct http_transfer, link) {
        if (transfer->server != server || !transfer->waiting) {
            continue;
        }
        transfer->waiting = false;
        if (server->addresses.count > 0) {
            begin(transfer);
        } else {
            error_set(&transfer->error, "cannot find the address of %s: %s", server->resolver.host,
                      why);
            transfer->finished = true;
        }
    }
    deliver(client);
}

static void look_up(struct server *server) {
    if (server->lookup != nullptr && lookup_is_stuck(server->lookup)) {
        lookup_cancel(server->lookup);
        server->lookup = nullptr;
    }
    if (server->lookup == nullptr) {
        server->lookup = lookup_start(&server->resolver, on_lookup, server);
    }
}

/* After a failed request, the next one starts with another address. libcurl alone would spend the
 * whole timeout on the first one each time, if that drops packets. */
const char *http_client_suspect(struct http_transfer *transfer) {
    struct server *server = transfer->server;
    if (server != nullptr && !server->fixed) {
        server->failures += server->failures == transfer->server_failures;
        look_up(server);
    }
    return transfer->waiting ? "timeout of the name lookup" : "timeout";
}

/* Returns NULL if the host is an IP address. */
static struct server *find_server(struct http_client *client, const char *host, uint16_t port) {
    struct addresses addresses;
    LIST_EACH (known, &client->servers, struct server, link) {
        if (strcmp(known->resolver.host, host) == 0 && known->resolver.port == port) {
            return known;
        }
    }
    struct server *server = memory_zeroed(1, sizeof *server);
    server->client = client;
    resolver_init(&server->resolver, client->loop, &client->handles, host, port);
    if (host[0] == '[' || resolver_parse_address(&server->resolver, &addresses)) {
        free(server);
        return nullptr;
    }
    if (strcmp(host, "localhost") == 0) {
        struct sockaddr_storage *list = server->addresses.list;
        uv_ip4_addr("127.0.0.1", port, (struct sockaddr_in *)&list[0]);
        uv_ip6_addr("::1", port, (struct sockaddr_in6 *)&list[1]);
        server->addresses.count = 2;
        server->fixed = true;
    }
    list_prepend(&client->servers, &server->link);
    return server;
}

/* --- What arrives ----------------------------------------------------------------------------- */

/* Returns the status, or -1 if this is not the status line of HTTP/1. */
static int parse_status(const char *line, size_t size) {
    static const char version[] = "HTTP/1.";
    if (size < 13 || memcmp(line, version, sizeof version - 1) != 0 || line[8] != ' ' ||
        (line[12] != ' ' && line[12] != '\r' && line[12] != '\n')) {
        return -1;
    }
    uint64_t status;
    return parse_whole(line + 9, 3, 999, &status) && status >= 100 ? (int)status : -1;
}

/* Another reply follows these, such as "103 Early Hints". After 101, the server stops using HTTP.
 */
static bool is_interim(int status) {
    return status < 200 && status != 101;
}

/* Gets each line of the head. Returning 0 aborts the transfer. Interim replies are skipped, but
 * count towards the limits of size and time. */
static size_t on_head(char *line, size_t, size_t size, void *context) {
    struct http_transfer *transfer = context;
    transfer->head_size += size;
    if (transfer->head_size > HEAD_SIZE_MAX) {
        fail(transfer, "the headers of the reply are too long");
        return 0;
    }
    if (transfer->at_status_line) {
        int status = parse_status(line, size);
        if (status < 0) {
            fail(transfer, NOT_HTTP);
            return 0;
        }
        transfer->status = is_interim(status) ? 0 : status;
        transfer->at_status_line = false;
        return transfer->request.status_only && transfer->status != 0 ? 0 : size;
    }
    transfer->at_status_line = transfer->status == 0 && (line[0] == '\r' || line[0] == '\n');
    return size;
}

static size_t on_body(char *bytes, size_t, size_t size, void *context) {
    struct http_transfer *transfer = context;
    if (transfer->status == 0) { /* libcurl takes anything else after an interim reply for a body */
        fail(transfer, NOT_HTTP);
        return 0;
    }
    if (transfer->request.chunk != nullptr) {
        transfer->deadline_ns = deadline_of(transfer);
    } else if (size > transfer->request.reply_max - transfer->size) {
        error_set(&transfer->error, "the reply is longer than %zu bytes",
                  transfer->request.reply_max);
        return 0;
    }
    if (transfer->capacity - transfer->size <= size) {
        transfer->capacity = 2 * transfer->size + size + 1;
        transfer->body = memory_grow(transfer->body, transfer->capacity, 1);
    }
    memcpy(transfer->body + transfer->size, bytes, size);
    transfer->size += size;
    transfer->body[transfer->size] = '\0';
    return size;
}

/* With TLS 1.3 the server refuses a client certificate after the handshake, so it looks like a lost
 * connection. */
static void explain_alert(struct http_transfer *transfer) {
    const char *alert = strstr(transfer->details, "alert ");
    if (alert != nullptr) {
        error_set(&transfer->error, "the server refuses the TLS connection: %.*s",
                  (int)strcspn(alert, ","), alert);
    }
}

/* Only uses texts that cannot contain a part of the request. */
static void explain(struct http_transfer *transfer, CURLcode result) {
    long error = 0;
    switch ((int)result) { /* most codes are for other protocols */
    case CURLE_COULDNT_CONNECT:
        curl_easy_getinfo(transfer->easy, CURLINFO_OS_ERRNO, &error);
        fail(transfer,
             error != 0 ? uv_strerror(uv_translate_sys_error((int)error)) : "cannot connect");
        break;
    case CURLE_OPERATION_TIMEDOUT:
        fail(transfer, "timeout");
        break;
    case CURLE_UNSUPPORTED_PROTOCOL: /* taken for HTTP/0.9 */
    case CURLE_WEIRD_SERVER_REPLY:
        fail(transfer, NOT_HTTP);
        break;
    case CURLE_GOT_NOTHING:
    case CURLE_SEND_ERROR:
    case CURLE_RECV_ERROR:
    case CURLE_PARTIAL_FILE:
        explain_alert(transfer);
        fail(transfer, transfer->status == 0 ? "connection closed without a status line"
                                             : "connection closed before the end of the reply");
        break;
    case CURLE_SSL_CONNECT_ERROR:
    case CURLE_PEER_FAILED_VERIFICATION:
        explain_alert(transfer);
        fail(transfer, transfer->details);
        break;
    default:
        break;
    }
    fail(transfer, curl_easy_strerror(result));
}

/* --- Results ---------------------------------------------------------------------------------- */

/* Starts the timer for the next deadline. */
static void schedule(struct http_client *client) {
    int64_t next_ns = NEVER_NS;
    LIST_EACH (transfer, &client->transfers, struct http_transfer, link) {
        next_ns = transfer->deadline_ns < next_ns ? transfer->deadline_ns : next_ns;
    }
    timer_start(&client->deadline, next_ns);
}

/* Takes the request out of the client. This closes its connection, unless the reply is complete. */
static void detach(struct http_client *client, struct http_transfer *transfer) {
    list_remove(&client->transfers, &transfer->link);
    curl_multi_remove_handle(client->multi, transfer->easy);
    curl_easy_cleanup(transfer->easy);
    curl_slist_free_all(transfer->headers);
    curl_slist_free_all(transfer->addresses);
}

static void deliver_chunk(struct http_transfer *transfer) {
    char *bytes = transfer->body;
    size_t size = transfer->size;
    transfer->body = nullptr;
    transfer->size = transfer->capacity = 0;
    transfer->request.chunk(transfer->request.context, transfer->status, bytes, size);
    free(bytes); /* the transfer may no longer exist */
}

static int retry_after_s(const struct http_transfer *transfer) {
    curl_off_t seconds = 0;
    curl_easy_getinfo(transfer->easy, CURLINFO_RETRY_AFTER, &seconds);
    if (seconds < 0) {
        return 0;
    }
    return seconds < RETRY_AFTER_MAX_S ? (int)seconds : RETRY_AFTER_MAX_S;
}

static void deliver_reply(struct http_client *client, struct http_transfer *transfer) {
    struct http_client_reply reply = {
        .status = transfer->status,
        .error = transfer->error.text[0] != '\0' ? transfer->error.text : nullptr,
        .body = transfer->body != nullptr ? transfer->body : "",
        .size = transfer->size,
        .retry_after_s = retry_after_s(transfer),
        .untrusted = transfer->result == CURLE_PEER_FAILED_VERIFICATION,
        .no_handshake = transfer->result == CURLE_SSL_CONNECT_ERROR,
        .dropped = transfer->result == CURLE_GOT_NOTHING,
        .not_http = strcmp(transfer->error.text, NOT_HTTP) == 0,
        .socket = CURL_SOCKET_BAD};
    if (reply.error == nullptr) {
        curl_easy_getinfo(transfer->easy, CURLINFO_ACTIVESOCKET, &reply.socket);
    }
    /* Kubernetes checks the certificate of a connection with each request, and never closes it. */
    if (transfer->status == 401 && tls_refused(client->tls)) {
        http_client_disconnect(&reply);
        http_client_retire(client, clock_now().boot_ns);
    }
    detach(client, transfer);
    transfer->request.done(transfer->request.context, &reply);
    free(transfer->body);
    free(transfer);
}

/* Calls back. This never happens inside libcurl, so callbacks may start and cancel requests. */
static void deliver(struct http_client *client) {
    struct list_link *link = client->transfers.first;
    while (link != nullptr) {
        struct http_transfer *transfer = LIST_ITEM(link, struct http_transfer, link);
        bool chunk = transfer->request.chunk != nullptr && transfer->size > 0;
        if (!chunk && !transfer->finished) {
            link = link->next;
            continue;
        }
        if (chunk) {
            deliver_chunk(transfer);
        } else {
            deliver_reply(client, transfer);
        }
        link = client->transfers.first; /* the callback may have changed the list */
    }
    schedule(client);
}

static void on_deadline(struct timer *timer) {
    struct http_client *client = timer->context;
    int64_t now_ns = clock_now().boot_ns;
    LIST_EACH (transfer, &client->transfers, struct http_transfer, link) {
        if (transfer->deadline_ns <= now_ns) {
            fail(transfer, http_client_suspect(transfer));
            transfer->finished = true;
            if (transfer->request.chunk == nullptr) {
                http_client_retire(client, now_ns);
            }
        }
    }
    deliver(client);
}

/* Lets libcurl work on a socket, or on what is due. */
static void advance(struct http_client *client, curl_socket_t fd, int events) {
    int count;
    curl_multi_socket_action(client->multi, fd, events, &count);
    for (CURLMsg *message = curl_multi_info_read(client->multi, &count); message != nullptr;
         message = curl_multi_info_read(client->multi, &count)) {
        struct http_transfer *transfer = nullptr;
        assert(message->msg == CURLMSG_DONE);
        curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, &transfer);
        transfer->result = message->data.result;
        if (transfer->result == CURLE_OK && transfer->status == 0) { /* only interim replies */
            transfer->result = CURLE_PARTIAL_FILE;
        }
        bool enough = transfer->request.status_only && transfer->status > 0;
        if (transfer->result != CURLE_OK && !enough) {
            explain(transfer, transfer->result);
            http_client_suspect(transfer);
        }
        transfer->finished = true;
    }
    deliver(client);
}

/* --- libcurl on the loop ---------------------------------------------------------------------- */

static void on_wake(uv_timer_t *timer) {
    advance(timer->data, CURL_SOCKET_TIMEOUT, 0);
}

static int on_timer(CURLM *, long timeout_ms, void *context) {
    struct http_client *client = context;
    if (client->handles.closing) {
        return 0;
    }
    if (timeout_ms < 0) {
        uv_timer_stop(&client->wake);
    } else {
        uv_timer_start(&client->wake, on_wake, (uint64_t)timeout_ms, 0);
    }
    return 0;
}

static void on_poll(uv_poll_t *poll, int status, int events) {
    struct watch *watch = poll->data;
    int flags = (events & UV_READABLE ? CURL_CSELECT_IN : 0) |
                (events & UV_WRITABLE ? CURL_CSELECT_OUT : 0);
    /* After an error there may still be a reply to read. With 0, libcurl looks for itself. */
    advance(watch->client, watch->fd, status < 0 ? 0 : flags);
    /* libuv stops watching after an error. */
    if (status < 0 && !uv_is_closing((uv_handle_t *)poll) && !uv_is_active((uv_handle_t *)poll)) {
        uv_poll_start(poll, watch->events, on_poll);
    }
}

static void on_watch_closed(uv_handle_t *handle) {
    struct watch *watch = handle->data;
    struct open_handles *handles = &watch->client->handles;
    free(watch);
    handles_remove(handles);
}

static void close_watch(struct watch *watch) {
    list_remove(&watch->client->watches, &watch->link);
    uv_close((uv_handle_t *)&watch->poll, on_watch_closed);
}

static struct watch *open_watch(struct http_client *client, curl_socket_t fd) {
    struct watch *watch = memory_zeroed(1, sizeof *watch);
    if (uv_poll_init(client->loop, &watch->poll, fd) != 0) {
        free(watch);
        return nullptr;
    }
    handles_add(&client->handles);
    watch->client = client;
    watch->fd = fd;
    watch->poll.data = watch;
    list_prepend(&client->watches, &watch->link);
    return watch;
}

static int on_socket(CURL *, curl_socket_t fd, int what, void *context, void *known) {
    struct http_client *client = context;
    struct watch *watch = known;
    if (client->handles.closing) {
        return 0;
    }
    if (what == CURL_POLL_REMOVE) {
        if (watch != nullptr) {
            curl_multi_assign(client->multi, fd, nullptr);
            close_watch(watch);
        }
        return 0;
    }
    if (watch == nullptr) {
        watch = open_watch(client, fd);
        if (watch == nullptr) {
            return 0; /* the request times out */
        }
        curl_multi_assign(client->multi, fd, watch);
    }
    watch->events =
        (what & CURL_POLL_IN ? UV_READABLE : 0) | (what & CURL_POLL_OUT ? UV_WRITABLE : 0);
    uv_poll_start(&watch->poll, watch->events, on_poll);
    return 0;
}

static void check_multi(CURLMcode result) {
    if (result != CURLM_OK) {
        abort(); /* out of memory */
    }
}

static void initialise(struct http_client *client) {
    if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) {
        tls_exit_unusable();
    }
    client->multi = curl_multi_init();
    check_multi(curl_multi_setopt(client->multi, CURLMOPT_SOCKETFUNCTION, on_socket));
    check_multi(curl_multi_setopt(client->multi, CURLMOPT_SOCKETDATA, client));
    check_multi(curl_multi_setopt(client->multi, CURLMOPT_TIMERFUNCTION, on_timer));
    check_multi(curl_multi_setopt(client->multi, CURLMOPT_TIMERDATA, client));
    check_multi(curl_multi_setopt(client->multi, CURLMOPT_MAXCONNECTS, CONNECTIONS_KEPT));
}

/* --- Requests --------------------------------------------------------------------------------- */

/* If libcurl has several TLS libraries, the unused ones are in parentheses. */
static const char *tls_library(void) {
    const char *name = curl_version_info(CURLVERSION_NOW)->ssl_version;
    return name != nullptr ? name : "no TLS library";
}

static bool has_openssl(void) {
    const char *name = tls_library(), *found = strstr(name, "OpenSSL/");
    return found != nullptr && (found == name || found[-1] == ' ');
}

bool http_client_check_https(struct error *error) {
    if (!has_openssl()) {
        error_set(error,
                  "https needs a libcurl with OpenSSL, but this one has %s; build gavel with "
                  "libcurl4-openssl-dev or its equivalent",
                  tls_library());
        return false;
    }
    return true;
}

static CURLcode on_ssl_context(CURL *, void *ssl_context, void *tls) {
    tls_share(tls, ssl_context);
    return CURLE_OK;
}

/* Called before libcurl looks up a name. A result other than 0 prevents it. */
static int on_own_lookup(void *, void *, void *) {
    return 1;
}

static void check(CURLcode result) {
    if (result != CURLE_OK) {
        abort(); /* out of memory, or a libcurl without an option that matters */
    }
}

/* Redirects, cookies, HTTP authentication, alt-svc and HSTS are off by default. */
static void set_rules(CURL *easy, const struct tls *tls) {
    enum tls_verify verify = tls_verify_of(tls);
    bool https = tls != nullptr && has_openssl();
    check(curl_easy_setopt(easy, CURLOPT_PROTOCOLS_STR, https ? "http,https" : "http"));
    check(curl_easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1));
    check(curl_easy_setopt(easy, CURLOPT_PROXY, "")); /* or it would use http_proxy */
    check(curl_easy_setopt(easy, CURLOPT_NETRC, (long)CURL_NETRC_IGNORED));
    check(curl_easy_setopt(easy, CURLOPT_NOSIGNAL, 1L));
    check(curl_easy_setopt(easy, CURLOPT_USERAGENT, "gavel"));
    if (!https) {
        return; /* other TLS libraries lack some of the options below */
    }
    check(curl_easy_setopt(easy, CURLOPT_SSL_VERIFYPEER, verify != TLS_VERIFY_NONE ? 1L : 0L));
    check(curl_easy_setopt(easy, CURLOPT_SSL_VERIFYHOST, verify == TLS_VERIFY_FULL ? 2L : 0L));
    check(curl_easy_setopt(easy, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2));
    /* A resumed session would keep the results of older certificates and CAs. */
    check(curl_easy_setopt(easy, CURLOPT_SSL_SESSIONID_CACHE, 0L));
    /* Loading the system's CAs takes 40 ms, so `tls` has them ready. */
    check(curl_easy_setopt(easy, CURLOPT_CAINFO, (char *)nullptr));
    check(curl_easy_setopt(easy, CURLOPT_CAPATH, (char *)nullptr));
    /* libcurl would keep the first CAs for a day, and ignore reloaded ones. */
    check(curl_easy_setopt(easy, CURLOPT_CA_CACHE_TIMEOUT, 0L));
    check(curl_easy_setopt(easy, CURLOPT_SSL_CTX_FUNCTION, on_ssl_context));
    check(curl_easy_setopt(easy, CURLOPT_SSL_CTX_DATA, tls));
}

static void append(struct curl_slist **list, const char *text) {
    struct curl_slist *longer = curl_slist_append(*list, text);
    if (longer == nullptr) {
        abort(); /* out of memory */
    }
    *list = longer;
}

/* Gets the host and port as libcurl will see them. Free both with curl_free(). */
static CURLUcode parse_url(const char *url, bool tls, char **host, char **port) {
    char *scheme = nullptr;
    CURLU *parts = curl_url();
    CURLUcode result =
        curl_url_set(parts, CURLUPART_URL, url, CURLU_DISALLOW_USER | CURLU_PATH_AS_IS);
    if (result == CURLUE_OK) {
        result = curl_url_get(parts, CURLUPART_SCHEME, &scheme, 0);
    }
    if (result == CURLUE_OK && strcmp(scheme, "http") != 0 &&
        !(tls && strcmp(scheme, "https") == 0)) {
        result = CURLUE_UNSUPPORTED_SCHEME;
    }
    if (result == CURLUE_OK) {
        result = curl_url_get(parts, CURLUPART_HOST, host, 0);
    }
    if (result == CURLUE_OK) {
        result = curl_url_get(parts, CURLUPART_PORT, port, CURLU_DEFAULT_PORT);
    }
    curl_free(scheme);
    curl_url_cleanup(parts);
    return result;
}

static bool set_url(struct http_transfer *transfer, const char *url) {
    char *host = nullptr, *port = nullptr;
    CURLUcode result = parse_url(url, transfer->client->tls != nullptr, &host, &port);
    bool valid = result == CURLUE_OK && strlen(host) <= RESOLVER_HOST_MAX;
    for (const char *at = host; valid && *at != '\0'; at++) {
        valid = *at > ' ' && *at < 0x7F; /* libcurl would change other names */
    }
    if (valid) {
        transfer->server =
            find_server(transfer->client, host, (uint16_t)strtoul(port, nullptr, 10));
        check(curl_easy_setopt(transfer->easy, CURLOPT_URL, url));
        check(curl_easy_setopt(transfer->easy, CURLOPT_PATH_AS_IS, 1L));
    } else {
        error_set(&transfer->error, "the URL is not valid: %s",
                  result != CURLUE_OK ? curl_url_strerror(result) : "bad host name");
    }
    curl_free(host);
    curl_free(port);
    return valid;
}

static bool set_headers(struct http_transfer *transfer, const char *const *headers) {
    append(&transfer->headers, "Expect:"); /* don't wait for "100 Continue" before a long body */
    for (; headers != nullptr && *headers != nullptr; headers++) {
        if (strpbrk(*headers, "\r\n") != nullptr) {
            fail(transfer, "a header of the request contains a line break");
            return false;
        }
        append(&transfer->headers, *headers);
    }
    check(curl_easy_setopt(transfer->easy, CURLOPT_HTTPHEADER, transfer->headers));
    return true;
}

static bool set_request(struct http_transfer *transfer, const struct http_client_request *request) {
    CURL *easy = transfer->easy;
    check(curl_easy_setopt(easy, CURLOPT_PRIVATE, transfer));
    check(curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, transfer->details));
    check(curl_easy_setopt(easy, CURLOPT_HEADERFUNCTION, on_head));
    check(curl_easy_setopt(easy, CURLOPT_HEADERDATA, transfer));
    check(curl_easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_body));
    check(curl_easy_setopt(easy, CURLOPT_WRITEDATA, transfer));
    if (request->body != nullptr) {
        check(curl_easy_setopt(easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body_size));
        check(curl_easy_setopt(easy, CURLOPT_COPYPOSTFIELDS, request->body));
    }
    check(curl_easy_setopt(easy, CURLOPT_CUSTOMREQUEST, request->method));
    check(curl_easy_setopt(easy, CURLOPT_FRESH_CONNECT, (long)request->fresh));
    return set_url(transfer, request->url) && set_headers(transfer, request->headers);
}

void http_client_retire(struct http_client *client, int64_t before_ns) {
    if (before_ns > client->retired_ns) {
        client->retired_ns = before_ns;
    }
}

/* libcurl still owns the socket, and finds it dead before the next request. */
void http_client_disconnect(const struct http_client_reply *reply) {
    if (reply->socket != CURL_SOCKET_BAD) {
        shutdown(reply->socket, SHUT_RDWR);
    }
}

/* When a host dies, nothing resets its connections, and each would cost another timeout. So none
 * is reused that was opened before the last timeout. For libcurl, 0 seconds mean no limit. */
static void avoid_old_connections(const struct http_transfer *transfer) {
    int64_t retired_ns = transfer->client->retired_ns;
    if (retired_ns != 0) {
        long age_s = (long)((clock_now().boot_ns - retired_ns) / NS_PER_S);
        check(curl_easy_setopt(transfer->easy, CURLOPT_MAXLIFETIME_CONN, age_s > 0 ? age_s : 1L));
    }
}

static void begin(struct http_transfer *transfer) {
    avoid_old_connections(transfer);
    if (transfer->server != nullptr) {
        char text[RESOLVER_HOST_MAX + 16 + ADDRESSES_MAX * (INET6_ADDRSTRLEN + 3)];
        transfer->server_failures = transfer->server->failures;
        format_addresses(transfer->server, text, sizeof text);
        append(&transfer->addresses, text);
        check(curl_easy_setopt(transfer->easy, CURLOPT_RESOLVE, transfer->addresses));
        check(curl_easy_setopt(transfer->easy, CURLOPT_RESOLVER_START_FUNCTION, on_own_lookup));
    }
    check_multi(curl_multi_add_handle(transfer->client->multi, transfer->easy));
}

struct http_transfer *http_client_send(struct http_client *client,
                                       const struct http_client_request *request) {
    assert(!client->handles.closing);
    assert(request->done != nullptr && request->timeout_ms > 0);
    assert(strcmp(request->method, "HEAD") != 0); /* libcurl would wait for a body */
    if (client->multi == nullptr) {
        initialise(client);
    }
    struct http_transfer *transfer = memory_zeroed(1, sizeof *transfer);
    transfer->client = client;
    transfer->request = *request;
    transfer->at_status_line = true;
    transfer->deadline_ns = deadline_of(transfer);
    list_prepend(&client->transfers, &transfer->link);
    transfer->easy = curl_easy_init();
    if (transfer->easy == nullptr) {
        abort(); /* out of memory */
    }
    set_rules(transfer->easy, client->tls);
    if (!set_request(transfer, request)) {
        transfer->deadline_ns = clock_now().boot_ns + NS_PER_MS; /* reports the error */
    } else if (transfer->server != nullptr && transfer->server->addresses.count == 0) {
        transfer->waiting = true;
        look_up(transfer->server);
    } else {
        begin(transfer);
    }
    schedule(client);
    return transfer;
}

static void cancel(struct http_client *client, struct http_transfer *transfer) {
    detach(client, transfer);
    free(transfer->body);
    free(transfer);
    schedule(client);
}

void http_client_cancel(struct http_transfer *transfer) {
    cancel(transfer->client, transfer);
}

/* --- Create and close ------------------------------------------------------------------------- */

static void on_all_closed(void *context) {
    struct http_client *client = context;
    LIST_EACH (server, &client->servers, struct server, link) {
        free(server);
    }
    free(client);
}

struct http_client *http_client_create(uv_loop_t *loop, const struct tls *tls) {
    struct http_client *client = memory_zeroed(1, sizeof *client);
    /* libcurl would write the keys of TLS sessions to the file that this names. Done here, before
     * other threads read the environment. */
    unsetenv("SSLKEYLOGFILE");
    client->loop = loop;
    client->tls = tls;
    client->handles.empty = on_all_closed;
    client->handles.context = client;
    timer_init(&client->deadline, loop, &client->handles, on_deadline, client);
    client->deadline.input_first = true;
    uv_timer_init(loop, &client->wake); /* cannot fail */
    client->wake.data = client;
    handles_add(&client->handles);
    return client;
}

static void on_wake_closed(uv_handle_t *handle) {
    struct http_client *client = handle->data;
    handles_remove(&client->handles);
}

void http_client_close(struct http_client *client) {
    assert(!client->handles.closing);
    LIST_EACH (transfer, &client->transfers, struct http_transfer, link) {
        cancel(client, transfer);
    }
    LIST_EACH (server, &client->servers, struct server, link) {
        if (server->lookup != nullptr) {
            lookup_cancel(server->lookup);
        }
    }
    client->handles.closing = true; /* libcurl's callbacks do nothing from now on */
    LIST_EACH (watch, &client->watches, struct watch, link) {
        close_watch(watch);
    }
    if (client->multi != nullptr) {
        curl_multi_cleanup(client->multi);
        curl_global_cleanup();
    }
    uv_close((uv_handle_t *)&client->wake, on_wake_closed);
    timer_close(&client->deadline);
}
