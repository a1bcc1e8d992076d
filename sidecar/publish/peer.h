#ifndef GAVEL_PUBLISH_PEER_H
#define GAVEL_PUBLISH_PEER_H

#include <stddef.h>
#include <sys/types.h>

/* Names the process at the other end of a Unix socket. */

constexpr int PEER_TEXT_MAX = 64;
constexpr int PEER_NAME_MAX = 15; /* TASK_COMM_LEN, without the NUL */

/* Reads the name of a process into `name`, which must be "". It stays so if the name cannot be read
 * or is not printable ASCII. */
void peer_read_name(pid_t pid, char name[PEER_NAME_MAX + 1]);

/* Describes the process at the other end of a Unix socket: "another process (pid 123, worker)". The
 * name is omitted if it cannot be read or is not printable ASCII. `pid` is 0 if the process is in
 * another PID namespace. Returns `text`. */
const char *peer_describe(pid_t pid, char text[PEER_TEXT_MAX]);

#endif
