#ifndef GAVEL_CLI_COMMANDS_JOBS_TABLE_H
#define GAVEL_CLI_COMMANDS_JOBS_TABLE_H

/* The tables and warnings that `jobs` and `runs` print. */

struct json_t;

/* Print the sidecar's replies to `jobs` and `runs` as tables. */
void jobs_print(const struct json_t *reply);
void jobs_print_runs(const struct json_t *reply);

/* Prints to stderr the cure for each job that runs too often, and the repeats of each failed one.
 */
void jobs_print_warnings(const struct json_t *reply);

/* Prints how old the reply to `jobs` is, if it says so. */
void jobs_print_age(const struct json_t *reply);

#endif
