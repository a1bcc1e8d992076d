#ifndef GAVEL_MEMBERS_ADMIN_SOCKET_H
#define GAVEL_MEMBERS_ADMIN_SOCKET_H

#include "members/state.h"
#include "publish/socket.h"

/* The members' verbs on the socket. The context of their rows is the struct members. */
extern const struct socket_handler members_handler, read_members_handler, history_handler,
    transfer_handler, pause_handler, resume_handler, leave_handler;

/* For members_setup.reply. */
void members_socket_reply(struct socket_server *server, uint64_t caller,
                          const struct admin_reply *reply);

#endif
