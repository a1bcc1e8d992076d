#ifndef GAVEL_CLI_SUPERVISOR_ENVIRONMENT_H
#define GAVEL_CLI_SUPERVISOR_ENVIRONMENT_H

/* Keeps the secrets in gavel's variables from the command. */

/* Removes the GAVEL_ variables with a secret from our environment, and from what /proc shows of it,
 * so that the command cannot read them. All other variables are meant for the command.
 * `url_has_secret` judges GAVEL_STORE. It is NULL in a program without stores, which withholds
 * whatever may be a secret for some store. */
void environment_wipe_secrets(bool (*url_has_secret)(const char *url));

#endif
