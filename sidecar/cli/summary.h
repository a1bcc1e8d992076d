#ifndef GAVEL_CLI_SUMMARY_H
#define GAVEL_CLI_SUMMARY_H

#include <stdbool.h>

struct json_t;

/* Prints one sentence that says who leads and whether all is well. `elections` is an array of
 * replies to `status`. `members` is the reply to `members`, or NULL. */
void summary_print(const struct json_t *elections, const struct json_t *members);

/* Whether this status comes from a private sidecar that never competes. */
bool summary_is_observer(const struct json_t *status);

#endif
