#include "base/stderr.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

constexpr int ROOM_WAIT_MS = 100; /* for a reader that is only busy with the command's output */

/* Setting O_NONBLOCK on stderr would affect every process that shares it. Pipes and terminals can
 * be reopened instead. Sockets have MSG_DONTWAIT, and files do not block. */
int stderr_reopen(void) {
    struct stat status;
    if (fstat(STDERR_FILENO, &status) != 0 ||
        !(S_ISFIFO(status.st_mode) || isatty(STDERR_FILENO))) {
        return -1;
    }
    return open("/proc/self/fd/2", O_WRONLY | O_APPEND | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
}

ssize_t stderr_write(int reopened, const char *bytes, size_t count) {
    if (reopened >= 0) {
        return write(reopened, bytes, count);
    }
    ssize_t sent = send(STDERR_FILENO, bytes, count, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (sent >= 0 || errno != ENOTSOCK) {
        return sent;
    }
    struct pollfd ready = {.fd = STDERR_FILENO, .events = POLLOUT};
    if (poll(&ready, 1, 0) != 1 || (ready.revents & POLLOUT) == 0) {
        errno = EAGAIN;
        return -1;
    }
    return write(STDERR_FILENO, bytes, count);
}

void stderr_print(const char *format, ...) {
    char text[PIPE_BUF];
    va_list list;
    va_start(list, format);
    vsnprintf(text, sizeof text, format, list);
    va_end(list);
    struct pollfd ready = {.fd = STDERR_FILENO, .events = POLLOUT};
    poll(&ready, 1, ROOM_WAIT_MS);
    int reopened = stderr_reopen();
    stderr_write(reopened, text, strlen(text));
    if (reopened >= 0) {
        close(reopened);
    }
}
