#ifndef GAVEL_PROCESS_UNIT_STATUS_H
#define GAVEL_PROCESS_UNIT_STATUS_H

#include "base/notify.h"
#include "base/timer.h"
#include "config/config.h"
#include "publish/board.h"

/* Keeps the "Status:" line of `systemctl status` up to date: role, token and store. The line is for
 * people and carries no validity, so it never delays a handover. Loop thread only. */
struct unit_status {
    struct board_observer observer;
    struct timer timer;
    struct notify *notify; /* NULL: not started */
    const struct board *board;
    const struct config *config;
};

/* Does nothing without a service manager. `status` must be zeroed, and outlive the loop. */
void unit_status_start(struct unit_status *status, uv_loop_t *loop, struct notify *notify,
                       struct board *board, const struct config *config);
/* Does nothing unless it is started. */
void unit_status_stop(struct unit_status *status);

#endif
