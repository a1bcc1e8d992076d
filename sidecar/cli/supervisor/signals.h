#ifndef GAVEL_CLI_SUPERVISOR_SIGNALS_H
#define GAVEL_CLI_SUPERVISOR_SIGNALS_H

/* The signal settings of the subcommands. */

/* Undoes the inherited signal settings that would break a subcommand, or the command it runs. It
 * leaves alone what nohup and a shell's "&" ignore on purpose, and the command inherits that. But a
 * signalfd receives ignored signals too, so SIGINT still ends an `exec &` that waits. */
void signals_reset(void);

/* A write to a log that has reached `ulimit -f` raises SIGXFSZ, which kills the process. After this
 * call, the write only fails, as on a full disk. Commands still inherit the caller's setting. */
void signals_survive_full_log(void);

/* Whether this signal ends a subcommand that has no command to forward it to. */
[[nodiscard]] bool signal_is_fatal(int number);

#endif
