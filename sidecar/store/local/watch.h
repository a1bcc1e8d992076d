#ifndef GAVEL_STORE_LOCAL_WATCH_H
#define GAVEL_STORE_LOCAL_WATCH_H

#include "base/timer.h"

#include <uv.h>

/*
 * Watches the files of DIR/NS with inotify(7). While inotify is unavailable (no descriptors or
 * watches left, the folder removed or moved), it reports WATCH_UNAVAILABLE ten times a second and
 * retries every two seconds. Runs on the loop thread and does not block it.
 */
enum watch_event {
    WATCH_TOUCHED,     /* the file's timestamps were set */
    WATCH_CLOSED,      /* a descriptor open for writing is being closed, perhaps because its process
                        * ended. The kernel frees its locks just after this, usually within
                        * microseconds */
    WATCH_MISSED,      /* `file` is NULL: events of any file may have been lost */
    WATCH_UNAVAILABLE, /* `file` is NULL: there is no watch now */
};

struct watch {
    uv_loop_t *loop;
    struct open_handles *handles;
    const char *folder;
    /* `file` is a name in the folder. Must not call watch_close(). */
    void (*on_event)(void *context, const char *file, enum watch_event event);
    void *context;

    int fd; /* of inotify; -1: none yet */
    int wd; /* the watch of the folder; -1: none */
    uv_poll_t poll;
    bool poll_open;
    struct timer ticker; /* runs while there is no watch */
    unsigned ticks;
    uv_work_t work; /* an attempt to watch again */
    bool working;
    int new_fd, new_wd; /* its result */
    int error_number;   /* why it failed */
};

/* `folder` must outlive the watch, which must outlive what it counts in `handles`. */
void watch_init(struct watch *watch, uv_loop_t *loop, struct open_handles *handles,
                const char *folder,
                void (*on_event)(void *context, const char *file, enum watch_event event),
                void *context);

/* Reports everything that has happened so far, without waiting for the loop. */
void watch_read(struct watch *watch);

/* Stops all events. To be called after handles->closing is set. */
void watch_close(struct watch *watch);

#endif
