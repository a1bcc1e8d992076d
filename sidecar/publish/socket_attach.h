#ifndef GAVEL_PUBLISH_SOCKET_ATTACH_H
#define GAVEL_PUBLISH_SOCKET_ATTACH_H

#include "publish/socket_handler.h"

/* The socket command "attach", whose connection stands for the application. */

/* The answer for any connection. Its validity is recorded as the attached application's if the
 * connection belongs to that. */
struct answer attach_answer(const struct client *client, struct board_entry *entry);

/* Replies to the attached application, if it waits for its resignation. */
void attach_resigned(struct socket_server *server, size_t election);

#endif
