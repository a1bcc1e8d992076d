/*
 * bench_attached SOCKET [watch]: an application that attaches (unless "watch" is given) and watches
 * its election. Prints "ok" once it follows, then "leader BOOTTIME_NS" each time it becomes leader.
 * Both connections belong to one process, so that none of its validity outlives it. It is small so
 * that the kernel needs little time to end it.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

static int64_t boottime_ns(void) {
    struct timespec time;
    clock_gettime(CLOCK_BOOTTIME, &time);
    return (int64_t)time.tv_sec * INT64_C(1000000000) + time.tv_nsec;
}

static int open_connection(const char *path, const char *verb) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    strncpy(address.sun_path, path, sizeof address.sun_path - 1);
    if (fd < 0 || connect(fd, (const struct sockaddr *)&address, sizeof address) != 0 ||
        write(fd, verb, strlen(verb)) != (ssize_t)strlen(verb)) {
        perror(path);
        exit(1);
    }
    return fd;
}

static void print(const char *text) {
    fputs(text, stdout);
    fflush(stdout);
}

static void report_changes(int fd) {
    FILE *lines = fdopen(fd, "r");
    char line[512];
    bool led = true; /* the first line is not a change */
    for (bool first = true; lines != nullptr && fgets(line, sizeof line, lines) != nullptr;) {
        int64_t received_ns = boottime_ns();
        bool leads = strncmp(line, "leader ", 7) == 0;
        if (first) {
            print(leads ? "leads\n" : "ok\n");
        } else if (leads && !led) {
            printf("leader %" PRId64 "\n", received_ns);
            fflush(stdout);
        }
        first = false;
        led = leads;
    }
}

int main(int argc, char **argv) {
    char reply[64];
    if (argc < 2) {
        return 64;
    }
    if (argc == 2) {
        int attached = open_connection(argv[1], "attach\n");
        if (read(attached, reply, sizeof reply) != 3 || memcmp(reply, "ok\n", 3) != 0) {
            return 1;
        }
    }
    report_changes(open_connection(argv[1], "watch\n"));
    return 0;
}
