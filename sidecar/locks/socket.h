#ifndef GAVEL_LOCKS_SOCKET_H
#define GAVEL_LOCKS_SOCKET_H

#include "locks/locks.h"
#include "publish/socket_handler.h"

/* The socket commands that take, release and break named locks. */

/* What all connections with locks share. It is the context of lock_handler's row, and zeroed apart
 * from the first two members. */
struct lock_server {
    struct locks *locks;
    uint64_t table; /* a hash of the store's URL and the namespace */
    struct list callers;
    struct list unflushed;
    size_t buffered;          /* bytes of output, for all of them */
    int64_t told_deadline_ns; /* of the session's lease, when the holders last heard of it */
};

/* Both have the server as their context. */
extern const struct socket_handler lock_handler, break_handler;

/* For locks_setup.told_all: sends each connection what has gathered, in one write. */
void lock_server_flush(struct lock_server *server);

#endif
