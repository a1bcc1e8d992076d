#include "ask.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>

struct connection {
    int fd;
    size_t length;
    char buffer[2048];
};

struct pool {
    const struct target *target;
    int epoll;
    unsigned clients;
    struct connection *connections;
};

static void fail(const char *what) {
    perror(what);
    exit(1);
}

struct pool *pool_create(const struct target *target, unsigned clients) {
    struct pool *pool = calloc(1, sizeof *pool);
    struct connection *connections = calloc(clients, sizeof *connections);
    if (pool == nullptr || connections == nullptr) {
        fail("memory");
    }
    *pool = (struct pool){target, epoll_create1(EPOLL_CLOEXEC), clients, connections};
    for (unsigned i = 0; i < clients; i++) {
        struct epoll_event event = {.events = EPOLLIN, .data = {.ptr = &connections[i]}};
        connections[i].fd = target_connect(target);
        if (epoll_ctl(pool->epoll, EPOLL_CTL_ADD, connections[i].fd, &event) != 0) {
            fail("epoll_ctl");
        }
    }
    return pool;
}

static void send_request(const struct target *target, const struct connection *connection) {
    if (write(connection->fd, target->request, target->request_length) !=
        (ssize_t)target->request_length) {
        fail(target->address);
    }
}

/* Returns whether the reply is complete. */
static bool read_reply(const struct target *target, struct connection *connection) {
    ssize_t got = read(connection->fd, connection->buffer + connection->length,
                       sizeof connection->buffer - 1 - connection->length);
    if (got <= 0) {
        fail(target->address);
    }
    connection->length += (size_t)got;
    connection->buffer[connection->length] = '\0';
    if (target_reply_end(target, connection->buffer, connection->length) == 0) {
        return false;
    }
    connection->length = 0; /* only one request is pending, so no other reply follows */
    return true;
}

uint64_t pool_run(struct pool *pool, int64_t duration_ns) {
    struct epoll_event events[64];
    int64_t until_ns = now_ns() + duration_ns;
    uint64_t replies = 0;
    unsigned waiting = pool->clients;
    for (unsigned i = 0; i < pool->clients; i++) {
        send_request(pool->target, &pool->connections[i]);
    }
    while (waiting > 0) {
        int count = epoll_wait(pool->epoll, events, 64, -1);
        bool running = now_ns() < until_ns;
        for (int i = 0; i < count; i++) {
            struct connection *connection = events[i].data.ptr;
            if (read_reply(pool->target, connection)) {
                replies += running; /* replies after the window are not counted */
                if (running) {
                    send_request(pool->target, connection);
                } else {
                    waiting--;
                }
            }
        }
    }
    return replies;
}
