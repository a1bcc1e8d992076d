#ifndef GAVEL_PROCESS_OWNER_H
#define GAVEL_PROCESS_OWNER_H

#include <uv.h>

/*
 * A private sidecar's side of the link to the command that owns it; cli/private_sidecar/private.h
 * has the other. The link is a pair of sockets. The sidecar sends one byte when it listens, and
 * drains when it reads a byte or the end. It ignores signals that would end it, because CMD may
 * still run.
 *
 * After the drain, the sidecar may linger for work that each command would otherwise start anew.
 * It then sends a second byte, and the command exits without it.
 */
struct owner {
    int link;
    const char *name; /* "gavel exec", for messages */
    bool competes;    /* otherwise it only reads its elections, and is no member */
    bool guest;       /* the command runs no program, see store_setup.guest */
    bool has_log;     /* otherwise problems go to stderr as plain lines */
    bool alone;       /* only the command and its descendants can ask who leads */
    /* Gives up all that the process has from the command and its caller. */
    void (*detach)(void);

    /* The rest is private. */
    uv_poll_t poll;
    bool killed; /* the command has ended without telling us */
    bool polling;
    void (*ended)(void *context, bool readers_gone);
    void *context;
};

/* `ended` is called once. `readers_gone`: nobody is left who may trust an answer of ours. */
[[nodiscard]] bool owner_watch(struct owner *owner, uv_loop_t *loop,
                               void (*ended)(void *context, bool readers_gone), void *context);
void owner_ready(const struct owner *owner);
/* Prints a line for the user, unless there is a log. */
void owner_tell(const struct owner *owner, const char *text);
/* Lets the command exit. The listeners must be closed. */
void owner_linger(const struct owner *owner);
/* The link stays open until the process ends, because the command waits for that. */
void owner_close(struct owner *owner);

#endif
