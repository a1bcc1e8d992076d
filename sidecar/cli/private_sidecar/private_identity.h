#ifndef GAVEL_CLI_PRIVATE_SIDECAR_PRIVATE_IDENTITY_H
#define GAVEL_CLI_PRIVATE_SIDECAR_PRIVATE_IDENTITY_H

#include "config/config.h"

/* Chooses the identity of a private sidecar. */

/* Replaces the default identity with HOST-exec, or HOST-exec2 and so on while that is in use for
 * the same members. It differs from a real sidecar's, and is the same after a restart, so that a
 * pause lasts. The name is taken until this process has ended; its forks don't hold it. */
void private_identity_choose(struct config *config);

/* In the sidecar's process: waits a little for the sidecar of a killed predecessor to exit. Returns
 * the descriptor that makes a successor wait in turn, or -1. */
int private_identity_take_over(void);

/* Appends the process id to the default identity, to tell the lock holders of a host apart. */
void private_identity_add_process(struct config *config);

#endif
