#ifndef GAVEL_CLI_COMMANDS_MEMBERS_TABLE_H
#define GAVEL_CLI_COMMANDS_MEMBERS_TABLE_H

/* The tables that `members` and `history` print. */

struct json_t;

/* Print the sidecar's replies to `members` and `history` as tables. */
void members_print(const struct json_t *reply);
void history_print(const struct json_t *reply);

#endif
