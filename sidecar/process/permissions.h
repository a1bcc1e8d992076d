#ifndef GAVEL_PROCESS_PERMISSIONS_H
#define GAVEL_PROCESS_PERMISSIONS_H

#include "publish/socket_handler.h"
#include "store/store.h"

/*
 * Checks permissions for `gavel status --store`: what could the store's login be used for? Only the
 * private sidecar of a command that runs no program knows the verb.
 *
 *     rights elections|jobs|locks [ELECTION]
 *     <- {"usable":BOOL,"detail":TEXT}    why not, or what would have to be created, or ""
 */
struct permissions {
    struct store *store;
    bool efficiency;

    /* The rest is private. */
    struct store_batch trial; /* in flight if it has a `done` */
    struct store_record record;
    struct client *client; /* NULL: it has gone */
};

/* Its context is a struct permissions. */
extern const struct socket_handler permissions_handler;

#endif
