#ifndef GAVEL_CANDIDATE_APPLICATION_H
#define GAVEL_CANDIDATE_APPLICATION_H

#include "base/counters.h"
#include "candidate/candidate.h"

#include <uv.h>

/*
 * Monitors the application beside this sidecar. Its socket messages, missed beats and health check
 * results become events of the candidates. Loop thread only.
 */
struct application;

struct application_setup {
    uv_loop_t *loop;
    struct candidates *candidates;
    const struct board *board;
    struct counters *counters;
    int64_t timeout_ns;    /* --app-timeout; 0: no beats expected */
    const char *check_url; /* --app-check, already validated; NULL: off. Must stay valid */
};

/* Starts the health check, if there is one. */
struct application *application_create(const struct application_setup *setup);

/* Handles an event of the application attached to one election (socket_setup.application). */
void application_event(struct application *application, size_t election, enum app_event event,
                       uint64_t token);

/* Stops the health check. Events may still arrive until the loop has ended; free it after that. */
void application_close(struct application *application);
void application_free(struct application *application);

#endif
