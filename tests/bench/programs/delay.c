/* bench_delay PORT MICROSECONDS: a relay to this port on loopback that delays each request. The
 * relay of the test kit can't wait for less than a millisecond. Prints its own port. */
#include <arpa/inet.h>
#include <err.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

static struct sockaddr_in loopback(long port) {
    return (struct sockaddr_in){.sin_family = AF_INET,
                                .sin_port = htons((uint16_t)port),
                                .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

/* Each direction has a process, which ends with its connection or with the relay. */
static void start_copying(int from, int to, useconds_t delay_us) {
    static char data[65536];
    ssize_t count;
    if (fork() != 0) {
        return;
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    prctl(PR_SET_TIMERSLACK, 1);
    setsockopt(to, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    while ((count = read(from, data, sizeof data)) > 0 &&
           (delay_us == 0 || usleep(delay_us) == 0) && write(to, data, (size_t)count) == count) {
    }
    shutdown(to, SHUT_WR);
    _exit(0);
}

int main(int count, char **words) {
    if (count != 3) {
        errx(64, "usage: bench_delay PORT MICROSECONDS");
    }
    struct sockaddr_in own = loopback(0), target = loopback(strtol(words[1], nullptr, 10));
    socklen_t size = sizeof own;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    if (listener < 0 || bind(listener, (struct sockaddr *)&own, size) != 0 ||
        listen(listener, SOMAXCONN) != 0 ||
        getsockname(listener, (struct sockaddr *)&own, &size) != 0) {
        err(1, "cannot listen");
    }
    signal(SIGCHLD, SIG_IGN);
    printf("%u\n", (unsigned)ntohs(own.sin_port));
    fflush(stdout);
    for (;;) {
        int client = accept(listener, nullptr, nullptr);
        int server = socket(AF_INET, SOCK_STREAM, 0);
        if (client < 0 || server < 0 ||
            connect(server, (struct sockaddr *)&target, sizeof target) != 0) {
            err(1, "cannot relay");
        }
        start_copying(client, server, (useconds_t)strtoul(words[2], nullptr, 10));
        start_copying(server, client, 0);
        close(client);
        close(server);
    }
}
