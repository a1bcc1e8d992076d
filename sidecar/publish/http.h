#ifndef GAVEL_PUBLISH_HTTP_H
#define GAVEL_PUBLISH_HTTP_H

#include "base/counters.h"
#include "base/error.h"
#include "net/httpd.h"
#include "publish/board.h"
#include "publish/http_target.h"

#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

/* The HTTP API for applications: /v1/elections, /v1/elections/NAME[/leader], /v1/leader,
 * /v1/members, /v1/history and /, and the status page at /ui. With ?index=N&wait=TIME, a request
 * for an election waits for a change. Waiting requests have a limit of their own. Only
 * /v1/locks can change anything, and it has a handler of its own. */
struct http_api;

struct http_setup {
    uv_loop_t *loop;
    struct board *board;
    struct counters *counters;
    const char *host; /* as in net/listen.h */
    uint16_t port;
    /* Answers all methods for /v1/locks[/NAME], as httpd_setup.handle. `name` is percent-encoded,
     * and may be empty. NULL: there is no such path. */
    void (*answer_locks)(void *context, const char *name, const struct httpd_request *request,
                         struct httpd_reply *reply);
    void *locks_context;
    bool takes_locks; /* --http-locks */
};

/* Starts listening. Sets WARNING_LISTENER_EXPOSED on the board if other hosts can connect. Returns
 * NULL with `error` set on failure. */
struct http_api *http_create(const struct http_setup *setup, struct error *error);

uint16_t http_port(const struct http_api *api);

/* For `answer_locks`: as in net/httpd.h. */
bool http_can_hold(const struct http_api *api);
void http_resume(struct http_api *api, struct httpd_hold *hold);
/* An error in the format of RFC 9457. `detail` is for people, `code` for programs; it may be NULL.
 */
void http_reply_problem(struct httpd_reply *reply, unsigned status, const char *code,
                        const char *detail);

/* See httpd_close(). */
void http_close(struct http_api *api, void (*closed)(void *context), void *context);

#endif
