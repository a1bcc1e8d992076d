#ifndef GAVEL_LOCKS_LISTING_SOCKET_H
#define GAVEL_LOCKS_LISTING_SOCKET_H

#include "locks/listing.h"
#include "publish/socket_handler.h"

/* The socket command that lists the named locks. */

/* "locks [NAME]". The context of its row is the struct lock_listing. */
extern const struct socket_handler locks_handler;

#endif
