#ifndef GAVEL_CLI_SUMMARY_H
#define GAVEL_CLI_SUMMARY_H

struct json_t;

/* Prints the sidecar's verdict: a sentence, and a line for each further finding. `verdict` is NULL
 * for an older sidecar, which has none. */
void summary_print(const struct json_t *verdict);

/* Prints a row of `status` with its level and codes, if there is a verdict. */
void summary_print_codes(const struct json_t *verdict);

#endif
