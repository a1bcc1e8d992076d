#include "base/log.h"
#include "http_server_kit.h"

#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

static void test_close_after_reply(void **state) {
    struct http_server_fixture *fixture = *state;
    http_server_start(fixture);
    int idle = http_server_connect(fixture);
    int fd = http_server_connect(fixture);
    assert_true(client_send(&fixture->loop, fd, REQUEST_BIG, strlen(REQUEST_BIG)));
    assert_true(client_run_until(&fixture->loop, http_server_has_request, fixture));
    uint16_t port = http_server_port(fixture->server);
    http_server_stop(fixture);
    assert_false(fixture->closed);
    struct reply reply;
    client_receive(&fixture->loop, fd, false, &reply);
    assert_int_equal(reply.status, 200);
    assert_int_equal(reply.length, BIG_BYTES);
    reply_free(&reply);
    assert_true(client_run_until(&fixture->loop, http_server_is_closed, fixture));
    /* No new connection was accepted. */
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int late = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(late, (const struct sockaddr *)&address, sizeof address), -1);
    close(late);
    close(idle);
    close(fd);
}

/* Connections without a reply in progress do not delay closing. */
static void test_close_with_waiting_connections(void **state) {
    struct http_server_fixture *fixture = *state;
    http_server_start(fixture);
    int fds[3];
    for (int i = 0; i < 3; i++) {
        fds[i] = http_server_connect(fixture);
    }
    assert_true(client_send(&fixture->loop, fds[1], REQUEST, 20));
    http_server_expect_reply_on(fixture, fds[2]);
    http_server_stop(fixture);
    for (int i = 0; i < 10; i++) {
        uv_run(&fixture->loop, UV_RUN_NOWAIT);
    }
    assert_true(fixture->closed);
    for (int i = 0; i < 3; i++) {
        assert_true(client_wait_closed(&fixture->loop, fds[i]));
        close(fds[i]);
    }
}

static void test_close_with_stalled_reader(void **state) {
    struct http_server_fixture *fixture = *state;
    http_server_start(fixture);
    int fd = http_server_connect(fixture);
    assert_true(client_send(&fixture->loop, fd, REQUEST_BIG, strlen(REQUEST_BIG)));
    assert_true(client_run_until(&fixture->loop, http_server_has_request, fixture));
    http_server_stop(fixture);
    assert_true(client_run_until(&fixture->loop, http_server_is_closed, fixture));
    close(fd);
}

int main(void) {
    log_setup(true, LOG_ERROR);
#define TEST(name)                                                                                 \
    cmocka_unit_test_setup_teardown(name, http_server_setup_fixture, http_server_teardown_fixture)
    const struct CMUnitTest tests[] = {
        TEST(test_close_after_reply),
        TEST(test_close_with_waiting_connections),
        TEST(test_close_with_stalled_reader),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
