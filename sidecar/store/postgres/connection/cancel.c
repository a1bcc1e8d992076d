/*
 * Before libpq 17, only PQcancel() can send a cancel request. It blocks without a time limit, and
 * hides its socket, so a thread in it could never be freed. It therefore runs in a child process,
 * which we can kill. That is allowed after fork(), because PQcancel() is async-signal-safe.
 */
#include "store/postgres/connection/cancel.h"

#include "base/clock.h"
#include "base/memory.h"

#include <assert.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

constexpr int64_t TIMEOUT_NS = 5 * NS_PER_S;
constexpr int64_t EXIT_TIMEOUT_NS = 500 * NS_PER_MS; /* once the store is closing */
constexpr int POLL_MS = 10;
/* At most this many descriptors are closed one by one. A container's limit may be a billion. */
constexpr int DESCRIPTORS_MAX = 65536;

struct pg_cancel {
    uv_timer_t timer;
    struct pg_link *link;
    PGconn *conn; /* stays open, because PgBouncer drops the request of a client that has left */
    pid_t child;
    int64_t started_ns;
};

/* A copy of a socket would keep its connection open after the sidecar has closed it. */
static void close_descriptors(long count) {
#ifdef SYS_close_range
    if (syscall(SYS_close_range, 0U, ~0U, 0U) == 0) {
        return;
    }
#endif
    for (int fd = 0; fd < count && fd < DESCRIPTORS_MAX; fd++) {
        close(fd);
    }
}

/* Returns -1 if no process could be started. */
static pid_t start_child(PGcancel *request) {
    long descriptors = sysconf(_SC_OPEN_MAX);
    pid_t parent = getpid();
    sigset_t all;
    sigset_t before;
    sigfillset(&all); /* the child must not run the loop's signal handlers */
    pthread_sigmask(SIG_SETMASK, &all, &before);
    pid_t child = fork();
    if (child == 0) {
        char text[PG_TEXT_MAX];
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() == parent) {
            close_descriptors(descriptors);
            PQcancel(request, text, sizeof text);
        }
        _exit(0);
    }
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    return child;
}

static void on_closed(uv_handle_t *handle) {
    struct pg_cancel *cancel = handle->data;
    struct open_handles *handles = cancel->link->handles;
    cancel->link->cancel = nullptr;
    PQfinish(cancel->conn);
    free(cancel);
    handles_remove(handles);
}

static void on_poll(uv_timer_t *timer) {
    const struct pg_cancel *cancel = timer->data;
    if (waitpid(cancel->child, nullptr, WNOHANG) != 0) {
        uv_close((uv_handle_t *)timer, on_closed);
        return;
    }
    int64_t timeout_ns = TIMEOUT_NS;
    if (cancel->link->handles->closing) {
        timeout_ns = EXIT_TIMEOUT_NS;
    }
    if (clock_now().boot_ns - cancel->started_ns >= timeout_ns) {
        kill(cancel->child, SIGKILL);
    }
}

void pg_link_cancel(struct pg_link *link) {
    if (link->cancel != nullptr || link->handles->closing) {
        return;
    }
    assert(link->conn != nullptr);
    PGcancel *request = PQgetCancel(link->conn);
    if (request == nullptr) {
        return;
    }
    pid_t child = start_child(request);
    PQfreeCancel(request);
    if (child < 0) {
        return;
    }
    struct pg_cancel *cancel = memory_zeroed(1, sizeof *cancel);
    cancel->link = link;
    cancel->conn = link->conn;
    cancel->child = child;
    cancel->started_ns = clock_now().boot_ns;
    link->conn = nullptr;
    link->cancel = cancel;
    handles_add(link->handles);
    uv_timer_init(link->loop, &cancel->timer);
    cancel->timer.data = cancel;
    uv_timer_start(&cancel->timer, on_poll, POLL_MS, POLL_MS);
}
