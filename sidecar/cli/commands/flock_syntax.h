#ifndef GAVEL_CLI_COMMANDS_FLOCK_SYNTAX_H
#define GAVEL_CLI_COMMANDS_FLOCK_SYNTAX_H

/* Lets `lock` accept the command line of flock(1). */

/*
 * Rewrites a command line of flock(1) for arguments_parse(): splits joined letters, shortens long
 * names, and puts "--" before the command. That starts at the first word after NAME that is neither
 * an option nor its value. Call it once. Prints a usage error on false.
 */
[[nodiscard]] bool flock_translate(int *argc, char ***argv);

#endif
