#ifndef GAVEL_SUPERVISOR_SUPERVISED_H
#define GAVEL_SUPERVISOR_SUPERVISED_H

#include "cli/arguments.h"
#include "supervisor/children.h"
#include "supervisor/guard.h"

/*
 * A command that runs only under a lease, for `exec` and `lock`. The sidecar reports the lease, but
 * this process enforces the deadline by its own clock, even if the sidecar is dead or stopped. It
 * is the supervisor process; guard.c is the guard around it.
 */
#define EXIT_LOST 124
#define EXIT_GAVEL 125

struct supervised {
    const struct arguments *arguments;
    sigset_t mask; /* of the command */
    struct guard guard;
    int sigchld; /* signalfd for SIGCHLD */

    struct children children;
    struct gavel_lease lease; /* the command must be gone by its deadline */
    int64_t leftover_ns;      /* kill the processes left behind by the command */
    bool stopping;            /* SIGTERM was sent */
    bool lost;                /* the lease has ended or is about to */
    bool stop_requested;      /* by a forwarded signal */
    bool clock_warned;        /* the warning about another clock was printed */
};

/* Prints one line to stderr. `why` may be "". */
void supervised_error(const struct supervised *command, const char *what, const char *why);

/* Starts the guard, and returns in the supervisor. Prints an error on false. */
bool supervised_prepare(struct supervised *command, const struct arguments *arguments);

/* Whether this sidecar's deadlines can be used here. Prints an error if not. */
bool supervised_shares_clock(const struct supervised *command, int fd);

/* Describes why there is no connection. Call it at once, because it reads errno. */
void supervised_describe(enum gavel_result result, char text[GAVEL_TEXT_MAX + 1]);

/* The command or one of its descendants has not ended yet. */
static inline bool supervised_runs(const struct supervised *command) {
    return command->children.group != 0;
}

/* Takes over a lease that the sidecar has just sent. */
void supervised_extend(struct supervised *command, const struct gavel_line *line);
/* Whether enough of the lease is left to start. */
bool supervised_can_start(const struct supervised *command);
/* Prints an error on false. */
bool supervised_start(struct supervised *command);
/* The lease has ended or is about to: sends SIGTERM, once. */
void supervised_stop(struct supervised *command);

/* Forwards signals to the command. Without one, those that normally end a program end this one:
 * then it returns false and sets *status. Call it before supervised_watch(). */
bool supervised_forward_signals(struct supervised *command, int *status);
/* Enforces the lease. Returns true once, when the command and all its descendants have ended;
 * `lost` then tells whether they were stopped. */
bool supervised_watch(struct supervised *command);
/* Sleeps until a signal, a deadline of the command, input on one of two descriptors (-1: none), or
 * the end of `wait_ns`. */
void supervised_sleep(struct supervised *command, int fd, int other_fd, int64_t wait_ns);

#endif
