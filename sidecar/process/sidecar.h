#ifndef GAVEL_PROCESS_SIDECAR_H
#define GAVEL_PROCESS_SIDECAR_H

#include "config/config.h"
#include "process/owner.h"

/* The sidecar's process: starts all its parts, runs the loop, and shuts them down. */

/* Runs the sidecar until it has drained. Returns the exit status: 0 if it drained, 1 if it could
 * not start or continue (the log says why). SIGHUP replaces the secrets in `config`. `owner` is
 * NULL unless the sidecar is private. */
int sidecar_run(struct config *config, struct owner *owner);

#endif
