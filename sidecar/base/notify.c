#include "base/notify.h"

#include "base/parse.h"
#include "election/instant.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* Returns 0 if the variable is missing or not a number. */
static int64_t read_number(const char *name) {
    const char *text = getenv(name);
    uint64_t number = 0;
    (void)(text != nullptr && parse_whole(text, strlen(text), INT64_MAX, &number));
    return (int64_t)number;
}

void notify_init(struct notify *notify) {
    notify->fd = -1;
    notify->watchdog_ns = 0;
    notify->watchdog_due_ns = 0;
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (path == nullptr || (path[0] != '/' && path[0] != '@') || path[1] == '\0') {
        return;
    }
    size_t length = strlen(path);
    if (length >= sizeof address.sun_path) {
        return;
    }
    memcpy(address.sun_path, path, length);
    if (path[0] == '@') {
        address.sun_path[0] = '\0'; /* abstract socket */
    }
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) {
        return;
    }
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + length);
    if (connect(fd, (const struct sockaddr *)&address, size) != 0) {
        close(fd);
        return;
    }
    notify->fd = fd;
    int64_t pid = read_number("WATCHDOG_PID");
    if (pid == 0 || pid == (int64_t)getpid()) {
        notify->watchdog_ns =
            read_number("WATCHDOG_USEC") % (INT64_MAX / NS_PER_US) * NS_PER_US / 2;
    }
}

void notify_send(struct notify *notify, const char *message) {
    if (notify->fd >= 0) {
        ssize_t sent = send(notify->fd, message, strlen(message), MSG_NOSIGNAL);
        (void)sent; /* best effort */
    }
}

void notify_finish(struct notify *notify) {
    if (notify->fd >= 0) {
        close(notify->fd);
        notify->fd = -1;
    }
}
