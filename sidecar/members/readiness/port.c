#include "members/readiness/port.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

/* The kernel's interface, from netlink(7) and sock_diag(7). musl comes without these headers. */
constexpr int NETLINK_SOCK_DIAG = 4;
constexpr int SOCK_DIAG_BY_FAMILY = 20;
constexpr int NLMSG_DONE = 3;
constexpr int NLM_F_REQUEST = 0x1;
constexpr int NLM_F_DUMP = 0x300;

struct netlink_header {
    uint32_t length;
    uint16_t type, flags;
    uint32_t sequence, sender;
};

struct socket_filter {
    uint8_t family, protocol, extensions, padding;
    uint32_t states;
    uint16_t local_port;
    uint8_t rest_of_id[46];
};
static_assert(sizeof(struct socket_filter) == 56, "the size of struct inet_diag_req_v2");

/* The kernel filters by state and port, and has queued its reply when send()
 * returns. So the start of the first message is enough: a listener, or the end of the list. */
static enum port_state find_listener(int fd, uint8_t family, uint16_t port) {
    struct {
        struct netlink_header header;
        struct socket_filter filter;
    } request = {.header = {.length = sizeof request,
                            .type = SOCK_DIAG_BY_FAMILY,
                            .flags = NLM_F_REQUEST | NLM_F_DUMP},
                 .filter = {.family = family,
                            .protocol = IPPROTO_TCP,
                            .states = 1U << TCP_LISTEN,
                            .local_port = htons(port)}};
    struct {
        struct netlink_header header;
        int status; /* of NLMSG_DONE and NLMSG_ERROR: 0, or a negative errno */
    } reply = {.status = 0};
    if (send(fd, &request, sizeof request, 0) < 0 || recv(fd, &reply, sizeof reply, 0) < 0) {
        return PORT_UNKNOWN;
    }
    if (reply.header.type == SOCK_DIAG_BY_FAMILY) {
        return PORT_OPEN;
    }
    if (reply.header.type == NLMSG_DONE && reply.status == 0) {
        return PORT_CLOSED;
    }
    errno = reply.status < 0 ? -reply.status : EPROTO;
    return PORT_UNKNOWN;
}

static enum port_state ask_sock_diag(uint16_t port) {
    int fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG);
    if (fd < 0) {
        return PORT_UNKNOWN;
    }
    enum port_state state = find_listener(fd, AF_INET, port);
    if (state == PORT_CLOSED) {
        state = find_listener(fd, AF_INET6, port);
    }
    int error = errno;
    close(fd);
    errno = error;
    return state;
}

/* Linux lists the listeners first, so the connections after them need not be read. A row begins
 * like "0: 0100007F:1F90 00000000:0000 0A", with the local address, the peer and the state. */
static enum port_state search_table(const char *path, uint16_t port) {
    FILE *table = fopen(path, "re");
    if (table == nullptr) {
        return PORT_UNKNOWN;
    }
    char row[256], local_port[5], tcp_state[3];
    enum port_state state = PORT_CLOSED;
    if (fgets(row, sizeof row, table) == nullptr) { /* no headings: the file is masked */
        state = PORT_UNKNOWN;
    }
    while (state == PORT_CLOSED && fgets(row, sizeof row, table) != nullptr) {
        if (sscanf(row, "%*s %*[^:]:%4s %*s %2s", local_port, tcp_state) != 2) {
            state = PORT_UNKNOWN;
        } else if (strtoul(tcp_state, nullptr, 16) != TCP_LISTEN) {
            break;
        } else if (strtoul(local_port, nullptr, 16) == port) {
            state = PORT_OPEN;
        }
    }
    if (ferror(table)) {
        state = PORT_UNKNOWN;
    }
    (void)fclose(table);
    return state;
}

static enum port_state search_proc(uint16_t port) {
    static const char ipv6_table[] = "/proc/self/net/tcp6";
    enum port_state state = search_table("/proc/self/net/tcp", port);
    if (state == PORT_CLOSED && access(ipv6_table, F_OK) == 0) {
        state = search_table(ipv6_table, port);
    }
    return state;
}

/* SELinux or a seccomp filter may deny sock_diag, and a kernel may lack its module for TCP. The
 * tables in /proc cost the kernel more, so they are the second choice. Only an imitation of Linux,
 * such as gVisor, doesn't know the protocol at all, and we can't rely on the order of its rows. */
enum port_state port_look(uint16_t port) {
    enum port_state state = ask_sock_diag(port);
    if (state == PORT_UNKNOWN && errno != EPROTONOSUPPORT) {
        int error = errno;
        state = search_proc(port);
        errno = error;
    }
    return state;
}
