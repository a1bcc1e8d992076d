#ifndef GAVEL_CLI_PRIVATE_SIDECAR_PRIVATE_H
#define GAVEL_CLI_PRIVATE_SIDECAR_PRIVATE_H

#include "cli/arguments.h"

/*
 * A private sidecar: a child of the command that runs sidecar_run(), with its socket in a folder of
 * its own. It lives for as long as any process of the command holds the link to it
 * (process/owner.h), so it also ends if they are killed. The command stops it at exit(), and waits
 * for its release. After that it may linger.
 */
extern const struct private_ops private_ops;

#endif
