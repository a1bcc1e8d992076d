#include "publish/socket_handler.h"
#include "socket_kit.h"

#include <string.h>

static struct client *kept;
static unsigned gone_calls;

static void keep(struct client *client, struct board_entry *entry) {
    client_begin(client, entry);
    kept = client;
}

static void count_gone(struct client *) {
    gone_calls++;
}

static const struct socket_handler keep_handler = {
    .verb = "keep", .start = keep, .send_buffer = 4096, .gone = count_gone};

static struct peer *connect_kept(struct rig *rig) {
    kept = nullptr;
    gone_calls = 0;
    rig->extra.handler = &keep_handler;
    rig->limits.stuck_ms = 3600000;
    rig_listen_again(rig);
    struct peer *peer = peer_connect(rig);
    peer_send(peer, "keep\nresign\n");
    RIG_UNTIL(rig, kept != nullptr);
    return peer;
}

static void test_gone_comes_from_the_loop(void **state) {
    struct rig *rig = *state;
    peer_close(connect_kept(rig));
    client_send(kept, "one\n", 4);
    client_send(kept, "two\n", 4);
    assert_false(client_can_send(kept));
    assert_int_equal(gone_calls, 0);
    RIG_UNTIL(rig, gone_calls == 1);
}

static void test_later_requests_are_dropped(void **state) {
    struct rig *rig = *state;
    peer_close(connect_kept(rig));
    client_end(kept);
    client_send(kept, "ok\n", 3);
    socket_resume(rig->server);
    RIG_UNTIL(rig, rig_clients(rig, PHASE_SERVING) == 0);
    assert_int_equal(rig->resigns[0], 0);
}

/* The peer catches up at once, but a line is missing by then. */
static void test_peer_that_was_not_reading(void **state) {
    struct rig *rig = *state;
    struct peer *peer = connect_kept(rig);
    while (client_can_send(kept)) {
        client_send(kept, "wait\n", 5);
    }
    client_send(kept, "lost\n", 5);
    assert_int_equal(gone_calls, 0);
    RIG_UNTIL(rig, (peer_read(peer), peer->ended));
    assert_int_equal(gone_calls, 1);
    assert_null(memmem(peer->text, peer->length, "lost", 4));
    peer_close(peer);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        RIG_TEST(test_gone_comes_from_the_loop),
        RIG_TEST(test_later_requests_are_dropped),
        RIG_TEST(test_peer_that_was_not_reading),
    };
    return cmocka_run_group_tests_name("socket failed write", tests, nullptr, nullptr);
}
