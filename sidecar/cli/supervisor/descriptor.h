#ifndef GAVEL_CLI_SUPERVISOR_DESCRIPTOR_H
#define GAVEL_CLI_SUPERVISOR_DESCRIPTOR_H

/* Passes a file descriptor to another process. */

/* Sends one byte on a Unix socket, and with it a copy of `fd` unless that is -1. Doesn't wait. */
[[nodiscard]] bool descriptor_send(int channel, int fd);

#endif
