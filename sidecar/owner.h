#ifndef GAVEL_OWNER_H
#define GAVEL_OWNER_H

#include "publish/board.h"

#include <uv.h>

/*
 * A private sidecar's side of the link to the command that owns it; cli/private.h has the other.
 * The link is a pair of sockets. The sidecar sends one byte when it listens, and drains when it
 * reads a byte or the end. It ignores signals that would end it, because CMD may still run.
 */
struct owner {
    int link;
    const char *name; /* "gavel exec", for messages */
    bool competes;    /* otherwise it only reads its elections, and is no member */
    bool guest;       /* the command runs no program, see store_setup.guest */
    bool has_log;     /* otherwise problems go to stderr as plain lines */
    bool alone;       /* only the command and its descendants can ask who leads */

    /* The rest is private. */
    uv_poll_t poll;
    bool killed; /* the command has ended without telling us */
    bool polling;
    void (*ended)(void *context, bool readers_gone);
    void *context;
    int64_t trouble_since_ns; /* 0: the store works */
    bool trouble_told;
};

/* `ended` is called once. `readers_gone`: nobody is left who may trust an answer of ours. */
bool owner_watch(struct owner *owner, uv_loop_t *loop,
                 void (*ended)(void *context, bool readers_gone), void *context);
void owner_ready(const struct owner *owner);
/* Prints a line for the user, unless there is a log. */
void owner_tell(const struct owner *owner, const char *text);
/* Prints once for each outage why the store can't be used. Call it before each attempt. */
void owner_check_store(struct owner *owner, const struct board *board, int64_t now_ns);
/* The link stays open until the process ends, because the command waits for that. */
void owner_close(struct owner *owner);

#endif
