#ifndef GAVEL_TESTS_SOCKET_KIT_H
#define GAVEL_TESTS_SOCKET_KIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "publish/socket.h"

/* A socket server in a temporary directory. Its clients are in the same process. */
struct rig {
    uv_loop_t loop;
    struct board board;
    struct board_entry entries[2];
    struct counters counters;
    struct socket_limits limits;
    struct socket_server *server;
    char directory[64];
    char path[96];
    unsigned mode;
    unsigned resigns[2]; /* calls per election */
    bool resigns_at_once;
    unsigned doubts[2];
    unsigned events[2][APP_UNHEALTHY + 1]; /* of the application, per election and enum app_event */
    uint64_t done_token;
    struct socket_route extra; /* one more row for the table */
};

struct peer {
    int fd;
    bool ended; /* the server has closed the connection */
    size_t length;
    char text[8192]; /* received, not returned yet */
};

/* With one election, "billing", in state unknown. Does not listen yet. */
struct rig *rig_create(void);
void rig_listen(struct rig *rig);
/* Restarts the server, to apply changed limits. */
void rig_listen_again(struct rig *rig);
/* Adds the second election, "mail". */
void rig_add_election(struct rig *rig);
/* Closes the server. Checks that no handles and no temporary files are left. */
void rig_destroy(struct rig *rig);
void rig_close_server(struct rig *rig);

void rig_lead(struct rig *rig, size_t election, uint64_t token, int64_t good_for_ns, bool changed);
void rig_follow(struct rig *rig, size_t election, const char *holder);
void rig_state(struct rig *rig, size_t election, enum election_state state);

int64_t test_now_ms(void);
/* Runs one loop iteration, which blocks for at most 2 ms. */
void rig_turn(struct rig *rig);
/* Runs the loop until the condition is true. Fails the test after 10 s. */
#define RIG_UNTIL(rig, condition)                                                                  \
    do {                                                                                           \
        int64_t give_up_ms = test_now_ms() + 10000;                                                \
        while (!(condition)) {                                                                     \
            assert_true(test_now_ms() < give_up_ms);                                               \
            rig_turn(rig);                                                                         \
        }                                                                                          \
    } while (0)
void rig_run_for(struct rig *rig, int64_t ms);
size_t rig_clients(const struct rig *rig, enum socket_phase phase);

struct peer *peer_connect(struct rig *rig);
void peer_close(struct peer *peer);
void peer_send(struct peer *peer, const char *text);
void peer_send_bytes(struct peer *peer, const void *bytes, size_t length);
/* Reads all available input, and sets `ended` at the end of the stream. */
void peer_read(struct peer *peer);
/* Waits for a line. Returns it without its newline, valid until the next call. */
const char *peer_line(struct rig *rig, struct peer *peer);
/* The number of unread bytes. */
size_t peer_waiting(const struct peer *peer);
/* Changes the state of the first election until the buffer of this watcher is full, and the server
 * has a line that it cannot send. */
void rig_fill(struct rig *rig, const struct peer *peer);
/* Whether the server has read all input of this peer. */
bool rig_reads(struct rig *rig, const struct peer *peer);
/* Reads all available input. Returns whether it contains a whole line. */
bool peer_has_line(struct peer *peer);
/* Waits until the server closes the connection. */
void peer_expect_end(struct rig *rig, struct peer *peer);
/* Sends a request and checks the reply. */
void peer_expect_reply(struct rig *rig, struct peer *peer, const char *text, const char *line);
void peer_expect_prefix(struct rig *rig, struct peer *peer, const char *prefix);

struct leader_line {
    uint64_t token;
    int64_t valid_ms;
    int64_t deadline_ns;
};
/* Waits for a leader line and parses it. */
struct leader_line peer_expect_leader(struct rig *rig, struct peer *peer);

/* For cmocka: a rig that is listening, with one election. */
int rig_setup(void **state);
int rig_teardown(void **state);
#define RIG_TEST(name) cmocka_unit_test_setup_teardown(name, rig_setup, rig_teardown)

#endif
