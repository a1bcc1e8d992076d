#ifndef GAVEL_CLI_CONNECT_H
#define GAVEL_CLI_CONNECT_H

/* Finds the sidecar's socket, connects to it, and says why that has failed. */

#include "clients/c/protocol.h"

/* Looks where a sidecar of this user would listen, then where the client libraries look. Returns
 * the number of sockets that may be meant. If it is not 1, `list` has them all, and `path` is where
 * the sidecar will probably create its own. */
size_t connect_find(char path[GAVEL_PATH_BYTES], char *list, size_t size);

/* As gavel_connect(). Unless the user has `named` the path, looks for the socket again. */
enum gavel_result connect_open(struct gavel_connection *connection, const char *path, bool named,
                               int64_t deadline_ns);

/* Describes errno after GAVEL_ABSENT. The text is valid until the next call. */
const char *connect_failure(void);

/* Sets the remedy for the last attempt, unless one is known. Preserves errno. */
void connect_suggest(const char *text);

#endif
