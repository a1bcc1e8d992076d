#ifndef GAVEL_CLI_SUPERVISOR_SIGNALS_H
#define GAVEL_CLI_SUPERVISOR_SIGNALS_H

#include <stdbool.h>

/* Undoes the inherited signal settings that would break a subcommand, or the command it runs. What
 * nohup and a shell's "&" ignore on purpose stays ignored. */
void signals_reset(void);

/* Whether this signal ends a subcommand that has no command to forward it to. */
bool signal_is_fatal(int number);

#endif
