/*
 * bench_fixed BODY: an HTTP server that answers every request with 200 and BODY, and prints its
 * port. It runs libmicrohttpd in an external event loop as its manual recommends: the loop polls
 * the epoll descriptor, and MHD_run() does the rest, including accept().
 */
#include <microhttpd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <uv.h>

struct server {
    struct MHD_Daemon *daemon;
    struct MHD_Response *response;
    uv_poll_t poll;
    uv_timer_t timer;
};

static enum MHD_Result answer(void *context, struct MHD_Connection *connection, const char *,
                              const char *, const char *, const char *, size_t *, void **request) {
    static int seen;
    struct server *server = context;
    if (*request == nullptr) { /* the first call has only the headers */
        *request = &seen;
        return MHD_YES;
    }
    return MHD_queue_response(connection, MHD_HTTP_OK, server->response);
}

static void on_timer(uv_timer_t *timer);

static void run(struct server *server) {
    MHD_UNSIGNED_LONG_LONG timeout_ms = 0;
    MHD_run(server->daemon);
    if (MHD_get_timeout(server->daemon, &timeout_ms) == MHD_YES) {
        uv_timer_start(&server->timer, on_timer, timeout_ms, 0);
    } else {
        uv_timer_stop(&server->timer);
    }
}

static void on_timer(uv_timer_t *timer) {
    run(timer->data);
}

static void on_readable(uv_poll_t *poll, int, int) {
    run(poll->data);
}

static void watch(struct server *server) {
    const union MHD_DaemonInfo *epoll =
        MHD_get_daemon_info(server->daemon, MHD_DAEMON_INFO_EPOLL_FD);
    server->poll.data = server;
    server->timer.data = server;
    if (epoll == nullptr || uv_timer_init(uv_default_loop(), &server->timer) != 0 ||
        uv_poll_init(uv_default_loop(), &server->poll, epoll->epoll_fd) != 0 ||
        uv_poll_start(&server->poll, UV_READABLE, on_readable) != 0) {
        abort();
    }
}

int main(int argc, char **argv) {
    struct server server = {};
    if (argc != 2) {
        return 64;
    }
    server.response =
        MHD_create_response_from_buffer(strlen(argv[1]), argv[1], MHD_RESPMEM_PERSISTENT);
    MHD_add_response_header(server.response, "Content-Type", "application/json");
    MHD_add_response_header(server.response, "Cache-Control", "no-store");
    server.daemon = MHD_start_daemon(MHD_USE_EPOLL, 0, nullptr, nullptr, answer, &server,
                                     MHD_OPTION_CONNECTION_LIMIT, 128U, MHD_OPTION_END);
    if (server.daemon == nullptr) {
        return 1;
    }
    watch(&server);
    printf("%u\n", MHD_get_daemon_info(server.daemon, MHD_DAEMON_INFO_BIND_PORT)->port);
    fflush(stdout);
    return uv_run(uv_default_loop(), UV_RUN_DEFAULT);
}
