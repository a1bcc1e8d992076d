#ifndef GAVEL_CLI_SECRETS_H
#define GAVEL_CLI_SECRETS_H

#include "config/config.h"

/* Keeps the store's password from other users, and from the CMD of a private sidecar. A CMD that
 * runs as the same user can still open a file with the password if it knows the path. */

/* Wipes secrets from the command line, which `ps` shows to all users. Call this once the
 * configuration is loaded. `flags` ends with NULL. */
void secrets_hide_flags(char *const *flags);

[[nodiscard]] bool secrets_in_url(const char *url);

/* In the command, once the sidecar is forked: gives up the variables and descriptors that lead to
 * files with secrets. */
void secrets_withhold(const struct config *config);

#endif
