#include "gavel.h"

#include <errno.h>
#include <glob.h>
#include <poll.h>
#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

/* The C client is ended while it is busy: in gavel_run(), or with the sidecar's lines. */

constexpr int HANG_S = 60; /* SIGALRM then ends the test */

static pthread_t runner;
static atomic_bool stalled, resumed, worked;

/* Stands for a thread that gets no processor. */
static void stall(int) {
    atomic_store(&stalled, true);
    poll(nullptr, 0, 200);
    atomic_store(&resumed, true);
}

/* The run of another client in this thread must not make the outer one forget where it runs. */
static int work(struct gavel_leadership *leadership, void *context) {
    struct gavel *other = gavel_create("/dev/null/socket", "");
    gavel_stop(other);
    gavel_run(other, work, context);
    gavel_destroy(other);
    atomic_store(&worked, true);
    gavel_leadership_wait(leadership, HANG_S * INT64_C(1000000000));
    return 0;
}

static void *run(void *gavel) {
    return gavel_run(gavel, work, nullptr) == -1 && errno == ECANCELED ? gavel : nullptr;
}

/* Creates a client, and calls `attach` with it. Returns the sidecar's end of the connection. */
static int connect_client(struct gavel **gavel, void (*attach)(struct gavel *gavel)) {
    char folder[] = "/tmp/gavel-detach-XXXXXX";
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    assert_non_null(mkdtemp(folder));
    snprintf(address.sun_path, sizeof address.sun_path, "%s/socket", folder);
    int listener = socket(AF_UNIX, SOCK_STREAM, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&address, sizeof address), 0);
    assert_int_equal(listen(listener, 1), 0);
    *gavel = gavel_create(address.sun_path, "");
    assert_non_null(*gavel);
    gavel_set_times(*gavel, HANG_S * INT64_C(1000000000), 0);
    attach(*gavel);
    int sidecar = accept(listener, nullptr, nullptr);
    assert_true(sidecar >= 0);
    assert_int_equal(close(listener) | unlink(address.sun_path) | rmdir(folder), 0);
    return sidecar;
}

static void start_run(struct gavel *gavel) {
    assert_int_equal(pthread_create(&runner, nullptr, run, gavel), 0);
}

/* Starts gavel_run() in `runner`, and stalls that while it waits to lead. */
static struct gavel *start_stalled_run(void) {
    struct gavel *gavel;
    assert_int_equal(close(connect_client(&gavel, start_run)), 0);
    atomic_store(&stalled, false);
    atomic_store(&resumed, false);
    assert_int_equal(sigaction(SIGUSR1, &(struct sigaction){.sa_handler = stall}, nullptr), 0);
    assert_int_equal(pthread_kill(runner, SIGUSR1), 0);
    while (!atomic_load(&stalled)) {
        poll(nullptr, 0, 1);
    }
    return gavel;
}

static void assert_cancelled(void) {
    void *cancelled;
    assert_int_equal(pthread_join(runner, &cancelled), 0);
    assert_non_null(cancelled);
}

static void detach_waits_for_run(void **) {
    struct gavel *gavel = start_stalled_run();
    gavel_detach(gavel);
    assert_true(atomic_load(&resumed));
    gavel_destroy(gavel);
    assert_cancelled();
}

static void destroy_waits_for_a_stopped_run(void **) {
    struct gavel *gavel = start_stalled_run();
    gavel_stop(gavel);
    gavel_destroy(gavel);
    assert_true(atomic_load(&resumed));
    assert_cancelled();
}

static struct gavel *_Atomic signalled;

static void detach_in_handler(int) {
    gavel_detach(signalled);
}

static size_t count_running_threads(void) {
    glob_t found;
    size_t count = 0;
    assert_int_equal(glob("/proc/self/task/*/stat", 0, nullptr, &found), 0);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        char state = '?';
        FILE *file = fopen(found.gl_pathv[i], "r");
        assert_non_null(file);
        assert_int_equal(fscanf(file, "%*d (%*[^)]) %c", &state), 1);
        assert_int_equal(fclose(file), 0);
        count += state != 'S';
    }
    globfree(&found);
    return count;
}

/* Waits until the client's threads sleep. No handler can detach while its own thread holds the
 * client's mutex, which is why gavel.h forbids that. */
static void wait_until_idle(void) {
    for (int looks = 0; looks < 3; looks = count_running_threads() == 1 ? looks + 1 : 0) {
        poll(nullptr, 0, 5);
    }
}

/* The signal comes before the sidecar's reply, while another process is attached, on a follower,
 * and on a former leader. */
static void detach_returns_in_a_handler_that_has_interrupted_run(void **) {
    static const char *const replies[] = {"", "error busy it is taken\n", "ok\n", "ok\n"};
    struct sigaction action = {.sa_handler = detach_in_handler};
    assert_int_equal(sigaction(SIGUSR1, &action, nullptr), 0);
    for (size_t i = 0; i < 4; i++) {
        struct gavel *gavel;
        int sidecar = connect_client(&gavel, start_run);
        signalled = gavel;
        assert_true(dprintf(sidecar, "%s", replies[i]) >= 0);
        if (i == 3) {
            struct timespec now;
            assert_int_equal(clock_gettime(CLOCK_BOOTTIME, &now), 0);
            assert_true(dprintf(sidecar, "lease 7 60000 %lld000000000 60000\n",
                                (long long)now.tv_sec + 60) > 0);
            while (!atomic_load(&worked)) {
                poll(nullptr, 0, 1);
            }
            assert_true(dprintf(sidecar, "revoke 7 1000\n") > 0);
        }
        wait_until_idle();
        assert_int_equal(pthread_kill(runner, SIGUSR1), 0);
        assert_cancelled();
        gavel_destroy(gavel);
        assert_int_equal(close(sidecar), 0);
    }
}

static void ignore_revocation(void *, uint64_t) {
}

static void attach_with_callback(struct gavel *gavel) {
    assert_int_equal(gavel_attach(gavel, ignore_revocation, nullptr), 0);
}

/* The client is still reading empty lines when it is detached, and finds the revocation behind
 * them after the thread for on_revoke has ended. */
static void detach_returns_if_a_revocation_is_unread(void **) {
    static char padding[50000];
    memset(padding, '\n', sizeof padding);
    for (int round = 0; round < 10; round++) {
        struct gavel *gavel;
        int sidecar = connect_client(&gavel, attach_with_callback);
        assert_true(dprintf(sidecar, "ok\n") > 0);
        assert_int_equal(write(sidecar, padding, sizeof padding), sizeof padding);
        assert_true(dprintf(sidecar, "revoke 7 1000\n") > 0);
        gavel_detach(gavel);
        char requests[100];
        while (read(sidecar, requests, sizeof requests) > 0) { /* until the client has closed */
        }
        gavel_destroy(gavel);
        assert_int_equal(close(sidecar), 0);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(detach_waits_for_run),
        cmocka_unit_test(destroy_waits_for_a_stopped_run),
        cmocka_unit_test(detach_returns_if_a_revocation_is_unread),
        cmocka_unit_test(detach_returns_in_a_handler_that_has_interrupted_run),
    };
    alarm(HANG_S);
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
