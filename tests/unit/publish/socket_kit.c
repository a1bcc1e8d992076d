#include "socket_kit.h"

#include "base/clock.h"
#include "base/log.h"
#include "kit/board_counters.h"

#include <dirent.h>
#include <errno.h>
#include <linux/sockios.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

static void on_resign(void *context, size_t election) {
    struct rig *rig = context;
    rig->resigns[election]++;
    if (rig->resigns_at_once) {
        socket_resigned(rig->server, election);
    }
}

static void on_application(void *context, size_t election, enum app_event event, uint64_t token) {
    struct rig *rig = context;
    rig->events[election][event]++;
    rig->done_token = event == APP_DONE ? token : rig->done_token;
}

static void on_doubt(void *context, size_t election) {
    struct rig *rig = context;
    rig->doubts[election]++;
}

struct rig *rig_create(void) {
    signal(SIGPIPE, SIG_IGN);
    log_setup(true, LOG_ERROR);
    struct rig *rig = calloc(1, sizeof *rig);
    assert_non_null(rig);
    assert_int_equal(uv_loop_init(&rig->loop), 0);
    snprintf(rig->directory, sizeof rig->directory, "/tmp/gavel-socket-XXXXXX");
    assert_non_null(mkdtemp(rig->directory));
    snprintf(rig->path, sizeof rig->path, "%s/gavel.sock", rig->directory);
    rig->mode = 0660;
    rig->limits = socket_limits_default;
    rig->limits.clients = 256; /* both ends use descriptors of this process */
    rig->limits.watchers = 128;
    rig->entries[0].name = "billing";
    rig->entries[1].name = "mail";
    rig->board = (struct board){.namespace_ = "default",
                                .identity = "pod-a",
                                .store_kind = "fake",
                                .mode = "correctness",
                                .entries = rig->entries,
                                .count = 1,
                                .doubted = on_doubt,
                                .context = rig};
    board_set_idle_counters(&rig->board);
    return rig;
}

void rig_listen(struct rig *rig) {
    const struct socket_route handlers[] = {
        {&check_handler, nullptr},  {&status_handler, nullptr}, {&watch_handler, nullptr},
        {&attach_handler, nullptr}, {&resign_handler, nullptr}, rig->extra,
    };
    struct socket_setup setup = {.loop = &rig->loop,
                                 .board = &rig->board,
                                 .counters = &rig->counters,
                                 .path = rig->path,
                                 .mode = rig->mode,
                                 .limits = &rig->limits,
                                 .resign = on_resign,
                                 .application = on_application,
                                 .handlers = handlers,
                                 .handler_count = sizeof handlers / sizeof handlers[0] -
                                                  (rig->extra.handler == nullptr),
                                 .ttl_ns = 10 * NS_PER_S,
                                 .context = rig};
    struct error error = {""};
    size_t count = rig->board.count;
    rig->board.count = 2; /* for rig_add_election() */
    rig->server = socket_create(&setup, &error);
    rig->board.count = count;
    if (rig->server == nullptr) {
        fail_msg("%s", error.text);
    }
}

void rig_listen_again(struct rig *rig) {
    rig_close_server(rig);
    rig_listen(rig);
}

void rig_add_election(struct rig *rig) {
    rig->board.count = 2;
}

void rig_close_server(struct rig *rig) {
    socket_close(rig->server);
    rig->server = nullptr;
    RIG_UNTIL(rig, !uv_loop_alive(&rig->loop));
}

/* Fails if the server has left a temporary file. */
static void remove_directory(const struct rig *rig) {
    DIR *directory = opendir(rig->directory);
    assert_non_null(directory);
    const struct dirent *entry;
    while ((entry = readdir(directory)) != nullptr) {
        char path[512];
        snprintf(path, sizeof path, "%s/%s", rig->directory, entry->d_name);
        if (strncmp(entry->d_name, ".gavel-", 7) == 0) {
            fail_msg("%s was left behind", path);
        }
        if (entry->d_name[0] != '.') {
            unlink(path);
        }
    }
    closedir(directory);
    assert_int_equal(rmdir(rig->directory), 0);
}

void rig_destroy(struct rig *rig) {
    if (rig->server != nullptr) {
        rig_close_server(rig);
    }
    assert_null(rig->board.observers.first);
    assert_int_equal(rig->counters.watchers, 0);
    assert_int_equal(uv_loop_close(&rig->loop), 0);
    remove_directory(rig);
    free(rig);
}

int rig_setup(void **state) {
    struct rig *rig = rig_create();
    rig_listen(rig);
    *state = rig;
    return 0;
}

int rig_teardown(void **state) {
    rig_destroy(*state);
    return 0;
}

void rig_lead(struct rig *rig, size_t election, uint64_t token, int64_t good_for_ns, bool changed) {
    struct view view = rig->entries[election].view;
    view.state = STATE_LEADER;
    view.reason = REASON_RENEWED;
    view.token = token;
    view.valid_for_ns = 2 * NS_PER_S;
    view.holder[0] = '\0';
    view.lease = (struct lease){};
    lease_extend(&view.lease, clock_now(), good_for_ns);
    board_publish(&rig->board, &rig->entries[election], &view, changed);
}

void rig_follow(struct rig *rig, size_t election, const char *holder) {
    struct view view = rig->entries[election].view;
    view.state = STATE_FOLLOWER;
    view.reason = REASON_HELD_BY_OTHER;
    snprintf(view.holder, sizeof view.holder, "%s", holder);
    board_publish(&rig->board, &rig->entries[election], &view, true);
}

void rig_state(struct rig *rig, size_t election, enum election_state state) {
    struct view view = rig->entries[election].view;
    view.state = state;
    board_publish(&rig->board, &rig->entries[election], &view, true);
}

int64_t test_now_ms(void) {
    return clock_now().boot_ns / NS_PER_MS;
}

void rig_turn(struct rig *rig) {
    uv_run(&rig->loop, UV_RUN_NOWAIT);
    struct pollfd wait = {.fd = uv_backend_fd(&rig->loop), .events = POLLIN};
    int timeout_ms = uv_backend_timeout(&rig->loop);
    poll(&wait, 1, timeout_ms < 0 || timeout_ms > 2 ? 2 : timeout_ms);
}

void rig_run_for(struct rig *rig, int64_t ms) {
    int64_t end_ms = test_now_ms() + ms;
    while (test_now_ms() < end_ms) {
        rig_turn(rig);
    }
}

size_t rig_clients(const struct rig *rig, enum socket_phase phase) {
    return socket_clients(rig->server, phase);
}

struct peer *peer_connect(struct rig *rig) {
    struct peer *peer = calloc(1, sizeof *peer);
    assert_non_null(peer);
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    assert_true(strlen(rig->path) < sizeof address.sun_path);
    memcpy(address.sun_path, rig->path, strlen(rig->path));
    peer->fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    assert_true(peer->fd >= 0);
    assert_int_equal(connect(peer->fd, (struct sockaddr *)&address, sizeof address), 0);
    return peer;
}

void peer_close(struct peer *peer) {
    close(peer->fd);
    free(peer);
}

void peer_send_bytes(struct peer *peer, const void *bytes, size_t length) {
    assert_int_equal(send(peer->fd, bytes, length, MSG_NOSIGNAL), length);
}

void peer_send(struct peer *peer, const char *text) {
    peer_send_bytes(peer, text, strlen(text));
}

void peer_read(struct peer *peer) {
    while (!peer->ended && peer->length < sizeof peer->text) {
        ssize_t count =
            recv(peer->fd, peer->text + peer->length, sizeof peer->text - peer->length, 0);
        if (count > 0) {
            peer->length += (size_t)count;
        } else if (count == 0 || errno != EAGAIN) {
            peer->ended = true;
        } else {
            return;
        }
    }
}

size_t peer_waiting(const struct peer *peer) {
    int count = 0;
    assert_int_equal(ioctl(peer->fd, FIONREAD, &count), 0);
    return (size_t)count;
}

void rig_fill(struct rig *rig, const struct peer *peer) {
    size_t before;
    int i = 0;
    do {
        before = peer_waiting(peer);
        rig_follow(rig, 0, i++ % 2 == 0 ? "pod-b" : "pod-c");
    } while (peer_waiting(peer) > before);
}

bool rig_reads(struct rig *rig, const struct peer *peer) {
    int unread = 1;
    for (int i = 0; i < 5 && unread > 0; i++) {
        rig_turn(rig);
        assert_int_equal(ioctl(peer->fd, SIOCOUTQ, &unread), 0);
    }
    return unread == 0;
}

bool peer_has_line(struct peer *peer) {
    peer_read(peer);
    return memchr(peer->text, '\n', peer->length) != nullptr;
}

const char *peer_line(struct rig *rig, struct peer *peer) {
    static char line[sizeof peer->text];
    RIG_UNTIL(rig, peer_has_line(peer) || peer->ended);
    const char *end = memchr(peer->text, '\n', peer->length);
    if (end == nullptr) {
        return "(ended)";
    }
    size_t length = (size_t)(end - peer->text);
    memcpy(line, peer->text, length);
    line[length] = '\0';
    peer->length -= length + 1;
    memmove(peer->text, end + 1, peer->length);
    return line;
}

void peer_expect_end(struct rig *rig, struct peer *peer) {
    RIG_UNTIL(rig, (peer_read(peer), peer->ended));
    assert_int_equal(peer->length, 0);
}

void peer_expect_reply(struct rig *rig, struct peer *peer, const char *text, const char *line) {
    peer_send(peer, text);
    assert_string_equal(peer_line(rig, peer), line);
}

void peer_expect_prefix(struct rig *rig, struct peer *peer, const char *prefix) {
    const char *line = peer_line(rig, peer);
    if (strncmp(line, prefix, strlen(prefix)) != 0) {
        fail_msg("\"%s\" does not start with \"%s\"", line, prefix);
    }
}

struct leader_line peer_expect_leader(struct rig *rig, struct peer *peer) {
    const char *line = peer_line(rig, peer);
    unsigned long long numbers[3] = {};
    bool fits = strncmp(line, "leader", 6) == 0;
    const char *at = line + 6;
    for (size_t i = 0; i < 3 && fits; i++) {
        char *end;
        fits = at[0] == ' ' && at[1] >= '0' && at[1] <= '9';
        numbers[i] = strtoull(at, &end, 10);
        at = end;
    }
    if (!fits || *at != '\0') {
        fail_msg("\"%s\" is not a leader line", line);
    }
    return (struct leader_line){numbers[0], (int64_t)numbers[1], (int64_t)numbers[2]};
}
