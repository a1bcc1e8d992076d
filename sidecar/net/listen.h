#ifndef GAVEL_NET_LISTEN_H
#define GAVEL_NET_LISTEN_H

#include "base/error.h"

#include <netinet/in.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Listening TCP sockets for one configured address. "localhost" means 127.0.0.1 and ::1, and "" all
 * addresses of both families; both sockets then have the same port. On a host without IPv6, only
 * the IPv4 socket is opened. Names are never resolved.
 */

constexpr int LISTEN_SOCKETS_MAX = 2;

struct listen_socket {
    int fd; /* non-blocking, close-on-exec */
    uint16_t port;
    char address[INET6_ADDRSTRLEN];
};

struct listen_set {
    struct listen_socket sockets[LISTEN_SOCKETS_MAX];
    size_t count;
    bool loopback; /* all are on loopback addresses */
};

/* Binds and listens; port 0 means any free port. `option` is the name used in errors ("--http"). On
 * failure, returns false with `error` set and no socket open. */
[[nodiscard]] bool listen_open(struct listen_set *set, const char *option, const char *host,
                               uint16_t port, struct error *error);

void listen_close(struct listen_set *set);

#endif
