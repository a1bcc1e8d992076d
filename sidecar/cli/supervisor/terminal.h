#ifndef GAVEL_CLI_SUPERVISOR_TERMINAL_H
#define GAVEL_CLI_SUPERVISOR_TERMINAL_H

#include <sys/types.h>

/*
 * Passes the terminal between two process groups: the command's, and the caller's, which has the
 * guard, the rest of a pipeline and a calling script. For that it forks a "listener" into the
 * command's group, as terminal.c explains. Without a controlling terminal, nothing happens here.
 */

/* Call it in the guard before it forks, with SIGTTOU blocked. `name` starts each message. */
void terminal_open(const char *name);
[[nodiscard]] bool terminal_is_open(void);
/* Whether there was a terminal, and it has gone. */
[[nodiscard]] bool terminal_has_hung_up(void);

/* The guard has received a signal; `typed`: from the kernel. Returns false to forward it. */
[[nodiscard]] bool terminal_takes_signal(int number, bool typed);

/* Starts the listener in the new group of the command. Call it before the command runs. */
void terminal_share(pid_t group);
/* A child has been stopped by this signal. */
void terminal_child_stopped(int number);
/* A child has been reaped. After the command itself, the caller gets the terminal back. */
void terminal_child_ended(pid_t child);
/* Whether the command has got Ctrl-C straight from the terminal. Call it after its end. */
[[nodiscard]] bool terminal_has_interrupted_command(void);
/* All its descendants have ended too. */
void terminal_end_sharing(void);
/* The guard is gone, so its shell takes the terminal. */
void terminal_abandon(void);

/* The guard is about to exit with this status. */
void terminal_leave(int status);
/* For atexit(), to run last. If the command has failed after Ctrl-C, the guard dies of SIGINT and
 * the caller gets it too. A shell goes on with its script unless it sees both. */
void terminal_pass_interrupt(void);

#endif
