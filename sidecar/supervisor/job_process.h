#ifndef GAVEL_SUPERVISOR_JOB_PROCESS_H
#define GAVEL_SUPERVISOR_JOB_PROCESS_H

#include "supervisor/children.h"
#include "supervisor/guard.h"

/*
 * The command of `job` while it runs. It must not outlive the connection to the sidecar, or the
 * next run could start beside it. Guard and supervisor each keep the connection, and are in
 * different process groups. If both are killed, the kernel kills the command's process group.
 */
struct job_process {
    struct guard guard;
    struct children children;
    int sigchld;      /* signalfd; call job_process_has_ended() when it is readable, */
    int64_t check_ns; /* or at this time */
    bool timed_out;   /* by --max-time */
    bool terminated;  /* SIGTERM was forwarded */
    int64_t kill_ns;
    sigset_t mask; /* of the command */
};

/* Forks, and returns in the supervisor. These two return false and set errno on failure. */
bool job_process_prepare(struct job_process *process);
/* `max_time_ns`: 0 for no limit. */
bool job_process_start(struct job_process *process, char *const *command, uint64_t token,
                       int64_t max_time_ns);

/* Forwards a signal to the command's process group. */
void job_process_signal(struct job_process *process, int number);

/* Also enforces the limit. Once it returns true, children.status is the exit status: 124 if the run
 * has timed out. */
bool job_process_has_ended(struct job_process *process);

/* As if its time were up now: SIGTERM, and SIGKILL after `grace_ns` at most. */
void job_process_stop(struct job_process *process, int64_t grace_ns);

#endif
