#ifndef GAVEL_BASE_CLOCK_WATCH_H
#define GAVEL_BASE_CLOCK_WATCH_H

#include <uv.h>

/* Reports when CLOCK_REALTIME is set and when the host resumes from a suspend, without polling.
 * Owned by the caller, zeroed at first, and must outlive the loop. Loop thread only. */
struct clock_watch {
    bool active; /* false: nothing is reported, so the caller has to poll */
    int fd;
    uv_poll_t poll;
    void (*changed)(void *context);
    void *context;
};

/* Leaves the watch inactive if the kernel refuses it, as some sandboxes do. */
void clock_watch_start(struct clock_watch *watch, uv_loop_t *loop, void (*changed)(void *context),
                       void *context);
/* Does nothing if the watch is inactive. */
void clock_watch_close(struct clock_watch *watch);

#endif
