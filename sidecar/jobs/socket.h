#ifndef GAVEL_JOBS_SOCKET_H
#define GAVEL_JOBS_SOCKET_H

#include "jobs/jobs.h"
#include "jobs/name.h"
#include "publish/socket_handler.h"

/* Scheduled jobs on the socket. The context of their rows is the `struct jobs`, or NULL if the
 * sidecar has no election. The socket refuses these verbs then. */

extern const struct socket_handler job_handler, jobs_handler, read_jobs_handler, runs_handler,
    forget_handler;

/* For jobs_setup.reply. `socket` points to the variable that holds the `struct socket_server *`. */
void job_socket_reply(void *socket, uint64_t caller, struct job_reply reply);

#endif
