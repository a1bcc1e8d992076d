#ifndef GAVEL_SUPERVISOR_CHILDREN_H
#define GAVEL_SUPERVISOR_CHILDREN_H

#include "clients/c/protocol.h"

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/*
 * The command run by `exec`, in its own process group, with all its descendants. The caller is
 * their subreaper (PR_SET_CHILD_SUBREAPER) and adopts orphans. libc only; one command at a time.
 */
struct children {
    pid_t main;  /* the command; 0: not running */
    pid_t group; /* process group; 0: no descendant is left */
    int status;  /* exit status of the command as in a shell, once it has ended */
    int signal;  /* signal that ended it; 0: none */
};

/* From now on, this process adopts its orphaned descendants. Returns false and sets errno on
 * failure. */
bool children_adopt(void);

/* A fuse is a pair of sockets that callers must not write to. When the last process that holds it
 * is gone, the kernel kills `group`; 0: none. Best effort, because a sandbox may lack F_SETSIG. */
void children_aim_fuse(const int fuse[2], pid_t group);

/* Starts the command with GAVEL_TOKEN and the signal mask `mask`. If the new process only gets to
 * run at `kill_at` or later, it kills itself instead of executing the command. With NEVER_NS there
 * it is never killed, and outlives us. Returns false and sets errno if it cannot fork. A command
 * that cannot be executed ends with status 126 or 127, as with env(1), and a message that
 * names the subcommand `caller`. Aims `fuse` at it. */
bool children_start(struct children *children, const char *caller, char *const *command,
                    uint64_t token, struct gavel_instant kill_at, const sigset_t *mask,
                    const int fuse[2]);

/* Sends a signal to the process group. */
void children_signal(const struct children *children, int number);

/* Sends SIGKILL to the group and to all descendants of this process. */
void children_kill(const struct children *children);

/* Sends SIGKILL to all descendants of `root`, but not to `root`. */
void children_kill_below(pid_t root);

/* This child is no part of the command: it is neither killed nor waited for. */
void children_set_aside(pid_t child);
/* Whether it has not been reaped yet. */
bool children_aside_is_alive(void);

/* Reaps ended processes. Returns true if none is left. */
bool children_reap(struct children *children);

#endif
