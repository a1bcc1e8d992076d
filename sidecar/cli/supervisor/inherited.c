#include "cli/supervisor/inherited.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

constexpr int INHERITED_MAX = 1024;

static int inherited[INHERITED_MAX];
static size_t inherited_count;

void inherited_open_missing_streams(void) {
    int fd;
    do {
        fd = open("/dev/null", O_RDWR);
    } while (fd >= 0 && fd <= STDERR_FILENO);
    if (fd >= 0) {
        close(fd);
    }
}

/* Our own descriptors have FD_CLOEXEC, and inherited ones cannot have it. */
static void add_if_inherited(int fd) {
    if (fd > STDERR_FILENO && inherited_count < INHERITED_MAX && fcntl(fd, F_GETFD) == 0) {
        inherited[inherited_count++] = fd;
    }
}

void inherited_list(void) {
    DIR *folder = opendir("/proc/self/fd");
    if (folder == nullptr) {
        for (int fd = 0; fd < INHERITED_MAX; fd++) {
            add_if_inherited(fd);
        }
        return;
    }
    for (const struct dirent *entry; (entry = readdir(folder)) != nullptr;) {
        add_if_inherited((int)strtol(entry->d_name, nullptr, 10));
    }
    closedir(folder);
}

void inherited_close(void) {
    int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    for (int fd = 0; fd <= STDERR_FILENO; fd++) {
        if (null < 0 || dup2(null, fd) < 0) {
            close(fd);
        }
    }
    if (null > STDERR_FILENO) {
        close(null);
    }
    while (inherited_count > 0) {
        close(inherited[--inherited_count]);
    }
}
