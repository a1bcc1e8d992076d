#ifndef GAVEL_TESTS_REDIS_SERVER_H
#define GAVEL_TESTS_REDIS_SERVER_H

#include <assert.h>
#include <hiredis/hiredis.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "kit/served.h"

/* A redis-server for a test, on a free port and a Unix socket. All functions block. */
struct redis_server {
    struct served served;
    unsigned port;
    const char *socket;
};

static inline unsigned redis_server_free_port(void) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    if (fd < 0 || bind(fd, (struct sockaddr *)&address, size) != 0 ||
        getsockname(fd, (struct sockaddr *)&address, &size) != 0) {
        abort();
    }
    close(fd);
    return ntohs(address.sin_port);
}

/* Returns NULL if the server is not reachable. */
static inline redisContext *redis_server_connect(const struct redis_server *server) {
    redisContext *context = redisConnectUnix(server->socket);
    if (context != nullptr && context->err != 0) {
        redisFree(context);
        return nullptr;
    }
    return context;
}

/* Restarts the server in the same folder and on the same port. */
static inline bool redis_server_launch(struct redis_server *server) {
    return served_command(&server->served, "start");
}

static inline void redis_server_kill(struct redis_server *server) {
    served_command(&server->served, "kill");
}

static inline void redis_server_stop(struct redis_server *server) {
    served_stop(&server->served);
    free(server);
}

/* `extra` has more arguments, ended by NULL, or is NULL. Returns NULL if Redis is not installed. */
static inline struct redis_server *redis_server_start(const char *const *extra) {
    struct redis_server *server = calloc(1, sizeof *server);
    if (server == nullptr || !served_start(&server->served, "redis", extra)) {
        free(server);
        return nullptr;
    }
    server->port = server->served.port;
    server->socket = server->served.socket;
    return server;
}

static inline void redis_server_signal(const struct redis_server *server, int number) {
    assert(number == SIGSTOP || number == SIGCONT);
    served_command(&server->served, "%s", number == SIGSTOP ? "freeze" : "thaw");
}

/* Runs one command on a new connection. The caller frees the reply. Aborts if there is none. */
static inline redisReply *redis_server_do(const struct redis_server *server, const char *format,
                                          ...) {
    va_list arguments;
    redisContext *context = redis_server_connect(server);
    if (context == nullptr) {
        abort();
    }
    va_start(arguments, format);
    redisReply *reply = redisvCommand(context, format, arguments);
    va_end(arguments);
    if (reply == nullptr) {
        abort();
    }
    redisFree(context);
    return reply;
}

/* The same, but frees the reply. Aborts if it is an error. */
static inline void redis_server_run(const struct redis_server *server, const char *format, ...) {
    va_list arguments;
    redisContext *context = redis_server_connect(server);
    if (context == nullptr) {
        abort();
    }
    va_start(arguments, format);
    redisReply *reply = redisvCommand(context, format, arguments);
    va_end(arguments);
    if (reply == nullptr || reply->type == REDIS_REPLY_ERROR) {
        fprintf(stderr, "%s: %s\n", format, reply == nullptr ? "no reply" : reply->str);
        abort();
    }
    freeReplyObject(reply);
    redisFree(context);
}

#endif
