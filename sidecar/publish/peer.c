#include "publish/peer.h"

#include <assert.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

void peer_read_name(pid_t pid, char name[PEER_NAME_MAX + 1]) {
    char path[32];
    char bytes[PEER_NAME_MAX + 1]; /* with the newline */
    ssize_t length = 0;
    snprintf(path, sizeof path, "/proc/%d/comm", (int)pid);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        length = read(fd, bytes, sizeof bytes);
        close(fd);
    }
    for (ssize_t i = 0; i < length - 1; i++) { /* without the newline at the end */
        if (bytes[i] < ' ' || bytes[i] > '~') {
            name[0] = '\0';
            return;
        }
        name[i] = bytes[i];
        name[i + 1] = '\0';
    }
}

const char *peer_describe(pid_t pid, char text[PEER_TEXT_MAX]) {
    char name[PEER_NAME_MAX + 1] = "";
    assert(pid >= 0);
    if (pid == 0) {
        snprintf(text, PEER_TEXT_MAX, "a process in another container");
        return text;
    }
    peer_read_name(pid, name);
    snprintf(text, PEER_TEXT_MAX, "another process (pid %d%s%s)", (int)pid,
             name[0] != '\0' ? ", " : "", name);
    return text;
}
