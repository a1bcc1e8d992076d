#ifndef GAVEL_PUBLISH_WAITERS_H
#define GAVEL_PUBLISH_WAITERS_H

#include "base/timer.h"
#include "net/http_server.h"
#include "publish/board.h"

/* The HTTP requests that are held until an election changes, or their time is over: long polls and
 * sleeps. All fields are private. */
struct waiters {
    struct board *board;
    struct counters *counters;
    struct http_server *server;
    struct board_observer observer;
    struct list list;   /* oldest first */
    struct timer timer; /* wakes them up */
};

struct wait {
    struct board_entry *entry;
    int64_t length_ns;
    bool sleeps; /* it waits for board_leads_anew(), and not for any change */
    bool asks;   /* it counts as asking for as long as it is held */
};

/* `waiters` must stay valid until `handles` are closed. */
void waiters_init(struct waiters *waiters, uv_loop_t *loop, struct open_handles *handles,
                  struct http_server *server, struct board *board, struct counters *counters);
/* Holds the request that `reply` is for. Returns false if too many requests are waiting. */
[[nodiscard]] bool waiters_hold(struct waiters *waiters, struct wait wait,
                                struct http_reply *reply);
/* Call it once the server has closed. */
void waiters_close(struct waiters *waiters);

#endif
