#ifndef GAVEL_PUBLISH_HTTP_H
#define GAVEL_PUBLISH_HTTP_H

#include "base/counters.h"
#include "base/error.h"
#include "net/httpd.h"
#include "publish/board.h"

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

enum http_route {
    ROUTE_UNKNOWN,
    ROUTE_BAD,       /* not a path, or invalid percent-encoding */
    ROUTE_SERVER,    /* "*" */
    ROUTE_ROOT,      /* "/" */
    ROUTE_LIST,      /* "/v1/elections" */
    ROUTE_ELECTION,  /* "/v1/elections/NAME" */
    ROUTE_JOBS,      /* "/v1/elections/NAME/jobs" */
    ROUTE_MEMBERS,   /* "/v1/members" */
    ROUTE_HISTORY,   /* "/v1/history" */
    ROUTE_LOCKS,     /* "/v1/locks" or "/v1/locks/NAME" */
    ROUTE_UI,        /* "/ui" */
    ROUTE_UI_STATUS, /* "/ui/status" */
    ROUTE_LEADER,    /* "/v1/elections/NAME/leader", or "/v1/leader" with an empty name */
};

struct http_path {
    enum http_route route;
    char name[ELECTION_NAME_MAX + 1]; /* empty: the only election */
    char lock[HTTPD_TARGET_MAX + 1];  /* ROUTE_LOCKS: NAME, percent-encoded */
};

/* Parses a path without its query. Ignores double slashes and one at the end. A name over
 * ELECTION_NAME_MAX becomes "?", which no election has. Re-entrant. */
void http_path_parse(struct http_path *parsed, const char *path);

/* "index=17&wait=10s": wait until the index is no longer 17, but at most 10 s. */
struct http_query {
    bool has_index;
    uint64_t index;
    int64_t wait_ns;        /* at most HTTP_WAIT_MAX_NS, which is also the default */
    const char *election;   /* points into the query, percent-encoded */
    size_t election_length; /* 0: all elections */
};

#define HTTP_WAIT_MAX_NS (INT64_C(30) * 1000000000)

/* Ignores unknown parameters. `query` may be NULL. On failure, returns false with *problem as a
 * static error message. Re-entrant. */
bool http_query_parse(struct http_query *parsed, const char *query, const char **problem);

#endif
