#include "callers_kit.h"

#include "base/clock.h"
#include "base/text.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <inttypes.h>
#include <linux/sockios.h>
#include <microhttpd.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/un.h>
#include <unistd.h>

/* A busy kernel may deliver TCP packets late, and the simulated clock would run away meanwhile. So
 * we wait for them, in real time. */
constexpr int DELIVERY_MS = 10000;

static struct list callers;
static uint64_t last_token;

/* --- The sidecar's end ------------------------------------------------------------------------ */

static struct caller *caller_at(int fd) {
    struct sockaddr_storage address;
    socklen_t size = sizeof address;
    if (getpeername(fd, (struct sockaddr *)&address, &size) != 0) {
        return nullptr;
    }
    LIST_EACH (caller, &callers, struct caller, link) {
        if (caller->address_size == size && memcmp(&caller->address, &address, size) == 0) {
            return caller;
        }
    }
    return nullptr;
}

static void announce(struct caller *caller, const char *reply) {
    if (caller != nullptr) {
        trace("%s to %d: %s", caller->node->identity, caller->number, reply);
    }
    if (caller != nullptr && caller->before_reply != nullptr) {
        caller->before_reply(caller, reply);
    }
}

static struct caller *caller_of(struct MHD_Connection *connection) {
    return caller_at(
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd);
}

/* NOLINTBEGIN(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */
typeof(uv_try_write) __wrap_uv_try_write, __real_uv_try_write;
typeof(MHD_suspend_connection) __wrap_MHD_suspend_connection, __real_MHD_suspend_connection;
typeof(MHD_resume_connection) __wrap_MHD_resume_connection, __real_MHD_resume_connection;
typeof(MHD_queue_response) __wrap_MHD_queue_response, __real_MHD_queue_response;

int __wrap_uv_try_write(uv_stream_t *stream, const uv_buf_t buffers[], unsigned count) {
    char line[LINE_MAX_BYTES];
    uv_os_fd_t fd = -1;
    uv_fileno((uv_handle_t *)stream, &fd);
    text_copy_printable(line, sizeof line, buffers[0].base, buffers[0].len - 1);
    announce(caller_at(fd), line);
    return __real_uv_try_write(stream, buffers, count);
}

void __wrap_MHD_suspend_connection(struct MHD_Connection *connection) {
    announce(caller_of(connection), "held");
    __real_MHD_suspend_connection(connection);
}

void __wrap_MHD_resume_connection(struct MHD_Connection *connection) {
    announce(caller_of(connection), "resumed");
    __real_MHD_resume_connection(connection);
}

enum MHD_Result __wrap_MHD_queue_response(struct MHD_Connection *connection, unsigned status,
                                          struct MHD_Response *response) {
    struct caller *caller = caller_of(connection);
    const char *token = MHD_get_response_header(response, "Fencing-Token");
    if (token != nullptr) {
        last_token = strtoull(token, nullptr, 10);
    }
    if (caller != nullptr) {
        snprintf(caller->reply, sizeof caller->reply, "HTTP %u", status);
        announce(caller, caller->reply);
    }
    return __real_MHD_queue_response(connection, status, response);
}
/* NOLINTEND(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */

/* --- The caller's end ------------------------------------------------------------------------- */

bool request_is_http(const char *request) {
    return isupper((unsigned char)request[0]) != 0;
}

static uint64_t value_of(const struct caller *caller, char name) {
    if (name == 'N') {
        return (uint64_t)(clock_now().real_ns / NS_PER_MS);
    }
    return name == 'I' ? caller->node->board->entries[0].view.index : last_token;
}

static void await_delivery(int fd) {
    int unacknowledged = 0;
    for (int i = 0; i < DELIVERY_MS; i++) {
        if (ioctl(fd, SIOCOUTQ, &unacknowledged) != 0 || unacknowledged == 0) {
            return;
        }
        poll(nullptr, 0, 1);
    }
}

void caller_send(struct caller *caller, const char *request) {
    char text[LINE_MAX_BYTES] = "";
    if (!caller->present) {
        return;
    }
    for (const char *at = request; *at != '\0'; at++) {
        if (*at == '$') {
            text_append(text, sizeof text, "%" PRIu64, value_of(caller, *++at));
        } else {
            text_append(text, sizeof text, "%c", *at);
        }
    }
    trace("%d to %s: %s", caller->number, caller->node->identity, text);
    text_append(text, sizeof text, caller->http ? " HTTP/1.1\r\nHost: localhost\r\n\r\n" : "\n");
    send(caller->fd, text, strlen(text), MSG_NOSIGNAL); /* the sidecar may have ended */
    if (caller->http) {
        await_delivery(caller->fd);
    }
}

static bool connect_http(int fd, const struct node *node) {
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons(node->port),
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    return connect(fd, (struct sockaddr *)&address, sizeof address) == 0;
}

/* Binding without a path gives it an address, by which caller_at() finds it. */
static bool connect_socket(int fd, const struct node *node) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    memcpy(address.sun_path, node->path, sizeof address.sun_path);
    return bind(fd, (struct sockaddr *)&address, sizeof address.sun_family) == 0 &&
           connect(fd, (struct sockaddr *)&address, sizeof address) == 0;
}

void caller_start(struct caller *caller, struct node *node, const char *request) {
    if (!node_is_up(node)) {
        return;
    }
    caller->node = node;
    caller->http = request_is_http(request);
    caller->fd = socket(caller->http ? AF_INET : AF_UNIX, SOCK_STREAM, 0);
    caller->address_size = sizeof caller->address;
    if (!(caller->http ? connect_http : connect_socket)(caller->fd, node) ||
        getsockname(caller->fd, (struct sockaddr *)&caller->address, &caller->address_size) != 0) {
        die("cannot connect to %s", node->identity);
    }
    const struct caller *last = LIST_ITEM(callers.last, struct caller, link);
    caller->number = last != nullptr ? last->number + 1 : 1;
    caller->present = true;
    list_append(&callers, &caller->link);
    caller_send(caller, request);
}

static void note_token(const char *line) {
    static const char *const verbs[] = {"run ", "lease ", "revoke "};
    for (size_t i = 0; i < sizeof verbs / sizeof verbs[0]; i++) {
        if (strncmp(line, verbs[i], strlen(verbs[i])) == 0) {
            last_token = strtoull(line + strlen(verbs[i]), nullptr, 10);
        }
    }
}

/* The replies here are small, so each arrives in one piece. */
bool caller_read(struct caller *caller) {
    static char text[65536];
    if (caller->present && caller->http && caller->reply[0] != '\0' && !caller->has_read) {
        poll(&(struct pollfd){.fd = caller->fd, .events = POLLIN}, 1, DELIVERY_MS);
    }
    ssize_t count =
        caller->present ? recv(caller->fd, text, sizeof text, MSG_DONTWAIT | MSG_PEEK) : 0;
    if (count <= 0) {
        return false;
    }
    if (!caller->http) {
        const char *end = memchr(text, '\n', (size_t)count);
        assert(end != nullptr);
        count = end + 1 - text;
        text_copy_printable(caller->reply, sizeof caller->reply, text, (size_t)count - 1);
        note_token(caller->reply);
    }
    caller->has_read = true;
    return recv(caller->fd, text, (size_t)count, 0) == count;
}

static bool is_client_of(const struct client *client, const struct caller *caller) {
    uv_os_fd_t fd;
    return client != nullptr && uv_fileno((const uv_handle_t *)&client->pipe, &fd) == 0 &&
           caller_at(fd) == caller;
}

bool caller_is_held(const struct caller *caller) {
    if (caller->node == nullptr || !node_is_up(caller->node)) {
        return false;
    }
    if (caller->http) {
        return caller->reply[0] == '\0';
    }
    for (uint64_t id = socket_last_id(caller->node->socket); id > 0; id--) {
        const struct client *client = socket_find_client(caller->node->socket, id);
        if (is_client_of(client, caller)) {
            return client->handler != nullptr;
        }
    }
    return false;
}

void caller_vanish(struct caller *caller, enum farewell farewell) {
    static const char *const verbs[FAREWELLS] = {"closes", "breaks", "half-closes"};
    if (!caller->present) {
        return;
    }
    trace("%d %s its connection", caller->number, verbs[farewell]);
    caller->present = false;
    if (farewell == FAREWELL_HALF_CLOSE || (farewell == FAREWELL_BREAK && !caller->http)) {
        shutdown(caller->fd, farewell == FAREWELL_BREAK ? SHUT_RD : SHUT_WR);
        return;
    }
    struct linger linger = {.l_onoff = farewell == FAREWELL_BREAK};
    setsockopt(caller->fd, SOL_SOCKET, SO_LINGER, &linger, sizeof linger);
    close(caller->fd);
    caller->fd = -1;
}

void caller_finish(struct caller *caller) {
    if (caller->node == nullptr) {
        return;
    }
    if (caller->fd >= 0) {
        close(caller->fd);
    }
    list_remove(&callers, &caller->link);
    *caller = (struct caller){.node = nullptr};
}
