#ifndef GAVEL_PUBLISH_SOCKET_FILE_H
#define GAVEL_PUBLISH_SOCKET_FILE_H

#include "base/error.h"

#include <sys/types.h>
#include <sys/un.h>

/*
 * A listening Unix socket. A lock on PATH.lock excludes other servers on the same path. The lock
 * file is never removed, because two servers could then each lock a file of their own.
 */

constexpr size_t SOCKET_PATH_SIZE = sizeof(((struct sockaddr_un *)0)->sun_path); /* with the NUL */

struct socket_file {
    char path[SOCKET_PATH_SIZE];
    int listen_fd; /* non-blocking, close-on-exec */
    int lock_fd;
    dev_t device; /* device and inode identify the socket file */
    ino_t inode;
};

/* Creates the socket in one step: when it appears at its path, it is listening and has its final
 * mode. Replaces an existing socket only if connecting to it is refused. On failure, returns false
 * with `error` set and only the lock file left behind. */
[[nodiscard]] bool socket_file_open(struct socket_file *file, const char *path, unsigned mode,
                                    struct error *error);

/* Removes the socket file unless it has been replaced, then releases the lock. */
void socket_file_close(struct socket_file *file);

#endif
