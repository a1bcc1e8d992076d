#include "sidecars_kit.h"

#include "base/log.h"
#include "base/minmax.h"
#include "kit/example_server.h"
#include "kit/example_store.h"
#include "members/group.h"
#include "process/sidecar.h"
#include "publish/http.h"
#include "sim/rng.h"

#include <dirent.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

constexpr int64_t START_NS = 1000 * NS_PER_S;
constexpr int64_t BOOTED_NS = INT64_C(1800000000) * NS_PER_S; /* since 1970 */
constexpr int64_t PATIENCE_NS = 60 * NS_PER_S;

struct node nodes[NODES];

static struct {
    struct sidecars_setup setup;
    struct rng rng;
    int64_t now_ns;
    size_t started;
} world;

void trace(const char *format, ...) {
    char text[200];
    va_list arguments;
    if (!world.setup.trace) {
        return;
    }
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    fprintf(stderr, "%8.3f %s\n", (double)(world.now_ns - START_NS) / 1e9, text);
}

void die(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vfprintf(stderr, format, arguments);
    va_end(arguments);
    fputc('\n', stderr);
    abort();
}

/* --- The clock and the loops ------------------------------------------------------------------ */

/* This replaces the C library's function for libuv and libmicrohttpd too. No two readings are the
 * same, as with a real clock. */
/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t clock, struct timespec *time) {
    bool real = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
    int64_t ns = (world.now_ns += 100) + (real ? BOOTED_NS : 0);
    *time = (struct timespec){.tv_sec = ns / NS_PER_S, .tv_nsec = ns % NS_PER_S};
    return 0;
}

int64_t sidecars_now_ns(void) {
    return world.now_ns;
}

bool node_is_up(const struct node *node) {
    return node->loop != nullptr && node->socket != nullptr;
}

/* How long its loop may sleep. */
static int64_t idle_ns(const struct node *node) {
    struct pollfd input = {.fd = uv_backend_fd(node->loop), .events = POLLIN};
    uv_update_time(node->loop);
    int timeout_ms = uv_backend_timeout(node->loop);
    if (timeout_ms == 0 || poll(&input, 1, 0) > 0) {
        return 0;
    }
    return timeout_ms < 0 ? PATIENCE_NS : timeout_ms * NS_PER_MS;
}

/* NOLINTBEGIN(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */
int __real_uv_run(uv_loop_t *loop, uv_run_mode mode);

static bool runs(const struct node *node) {
    return node->loop != nullptr && !node->frozen && uv_loop_alive(node->loop);
}

bool sidecars_turn(int64_t until_ns) {
    int64_t sleep_ns = PATIENCE_NS;
    for (struct node *node = nodes; node < nodes + NODES; node++) {
        int64_t node_ns = runs(node) ? idle_ns(node) : PATIENCE_NS;
        if (node_ns == 0) {
            /* The second run is for prepare handles, which come before a real loop sleeps. */
            __real_uv_run(node->loop, UV_RUN_NOWAIT);
            __real_uv_run(node->loop, UV_RUN_NOWAIT);
        }
        sleep_ns = min_i64(sleep_ns, node_ns);
    }
    world.now_ns = max_i64(world.now_ns, min_i64(until_ns, world.now_ns + sleep_ns));
    return sleep_ns == 0;
}

void sidecars_settle(void) {
    while (sidecars_turn(0)) {
    }
}

/* --- What the sidecars call ------------------------------------------------------------------- */

const struct store_type *__wrap_store_for_url(const char *url, struct error *error);
void __wrap_random_bytes(void *bytes, size_t count);
int __wrap_uv_run(uv_loop_t *loop, uv_run_mode mode);
typeof(uv_signal_start) __wrap_uv_signal_start;
typeof(socket_create) __wrap_socket_create, __real_socket_create;
typeof(socket_close) __wrap_socket_close, __real_socket_close;
typeof(http_create) __wrap_http_create, __real_http_create;
typeof(group_init) __wrap_group_init, __real_group_init;

static struct node *newest(void) {
    return &nodes[world.started - 1];
}

const struct store_type *__wrap_store_for_url(const char *, struct error *) {
    return &example_store_type;
}

void __wrap_random_bytes(void *bytes, size_t count) {
    for (size_t i = 0; i < count; i++) {
        ((unsigned char *)bytes)[i] = (unsigned char)rng_next(&world.rng);
    }
}

/* A real signal would reach all sidecars. */
int __wrap_uv_signal_start(uv_signal_t *handle, uv_signal_cb callback, int number) {
    if (number == SIGTERM) {
        newest()->term = handle;
        newest()->on_term = callback;
    }
    return 0;
}

struct socket_server *__wrap_socket_create(const struct socket_setup *setup, struct error *error) {
    struct node *node = newest();
    assert(setup->handler_count <= VERBS_MAX);
    for (size_t i = 0; i < setup->handler_count; i++) {
        node->verbs[i] = setup->handlers[i].handler->verb;
    }
    node->board = setup->board;
    node->counters = setup->counters;
    node->socket = __real_socket_create(setup, error);
    return node->socket;
}

void __wrap_socket_close(struct socket_server *server) {
    for (struct node *node = nodes; node < nodes + NODES; node++) {
        node->socket = node->socket != server ? node->socket : nullptr;
    }
    __real_socket_close(server);
}

struct http_api *__wrap_http_create(const struct http_setup *setup, struct error *error) {
    struct http_api *api = __real_http_create(setup, error);
    newest()->port = api != nullptr ? http_port(api) : 0;
    return api;
}

void __wrap_group_init(struct group *group, const struct group_config *config,
                       enum member_cause cause, uint64_t random, struct instant now) {
    newest()->group = group;
    __real_group_init(group, config, cause, random, now);
}

static void start_next(void);
static void play_and_drain(void);

/* sidecar_run() returns only when its sidecar has ended. So where it would run its loop, we start
 * the next sidecar, and the last one runs the test and all loops. */
int __wrap_uv_run(uv_loop_t *loop, uv_run_mode mode) {
    if (newest()->loop != nullptr) {
        return __real_uv_run(loop, mode);
    }
    newest()->loop = loop;
    if (!node_is_up(newest())) {
        die("%s has not started", newest()->identity);
    }
    sidecars_settle();
    if (world.started < (world.setup.guest ? NODES : NODE_GUEST)) {
        start_next();
    } else {
        play_and_drain();
    }
    return 0;
}
/* NOLINTEND(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */

/* --- Start and end ---------------------------------------------------------------------------- */

void node_drain(struct node *node) {
    if (node->draining) {
        return;
    }
    node->draining = true;
    trace("%s drains", node->identity);
    if (node->term != nullptr) {
        node->on_term(node->term, SIGTERM);
    } else if (send(node->owner_link, "", 1, MSG_NOSIGNAL) != 1) {
        die("cannot end %s", node->identity);
    }
}

static void play_and_drain(void) {
    int64_t until_ns = world.now_ns + PATIENCE_NS;
    while (nodes[NODE_A].board->entries[0].view.state != STATE_LEADER) {
        if (!sidecars_turn(until_ns) && world.now_ns >= until_ns) {
            die("a does not lead");
        }
    }
    world.setup.play(world.setup.context);
    for (size_t i = 0; i < world.started; i++) {
        nodes[i].frozen = false;
        node_drain(&nodes[i]);
    }
    until_ns = world.now_ns + PATIENCE_NS;
    for (size_t i = 0; i < world.started; i++) {
        while (runs(&nodes[i])) {
            if (!sidecars_turn(until_ns) && world.now_ns >= until_ns) {
                die("%s does not end", nodes[i].identity);
            }
        }
    }
}

static void detach(void) {
}

static void start_next(void) {
    static char *const identities[NODES] = {"a", "b", "guest"};
    struct node *node = &nodes[world.started];
    char *identity = identities[world.started++];
    node->identity = identity;
    snprintf(node->path, sizeof node->path, "%s/%s", world.setup.directory, identity);
    char *arguments[] = {"--store=example:", "--election=billing", "--identity",    identity,
                         "--socket",         node->path,           "--http-jobs",   "--http-locks",
                         "--health=off",     "--http=127.0.0.1:0", "--page-dir=off"};
    struct config config;
    struct config_report report;
    int link[2];
    if (config_load(&config, sizeof arguments / sizeof arguments[0], arguments, (char *[]){nullptr},
                    &report) != CONFIG_GOOD) {
        exit(config_report_print(&report, identity, stderr));
    }
    if (socketpair(AF_UNIX, SOCK_STREAM, 0, link) != 0) {
        die("cannot create a pair of sockets");
    }
    struct owner owner = {
        .link = link[0], .name = identity, .guest = true, .has_log = true, .detach = detach};
    node->owner_link = link[1];
    int status = sidecar_run(&config, node == &nodes[NODE_GUEST] ? &owner : nullptr);
    if (status != 0) {
        die("%s has ended with status %d", identity, status);
    }
    close(link[0]);
    close(link[1]);
    config_report_finish(&report);
    config_finish(&config);
}

size_t sidecars_open_sockets(void) {
    const struct dirent *entry;
    struct stat file;
    size_t count = 0;
    DIR *directory = opendir("/proc/self/fd");
    assert(directory != nullptr);
    while ((entry = readdir(directory)) != nullptr) {
        count += fstatat(dirfd(directory), entry->d_name, &file, 0) == 0 && S_ISSOCK(file.st_mode);
    }
    closedir(directory);
    return count;
}

void sidecars_run(const struct sidecars_setup *setup) {
    log_setup(false, setup->trace ? LOG_INFO : LOG_ERROR);
    size_t sockets = sidecars_open_sockets();
    memset(nodes, 0, sizeof nodes);
    world.setup = *setup;
    world.rng = (struct rng){.state = setup->seed};
    world.now_ns = START_NS;
    world.started = 0;
    start_next();
    example_server_clear();
    if (sidecars_open_sockets() != sockets) {
        die("the sidecars have left sockets open");
    }
}
