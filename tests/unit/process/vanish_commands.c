#include "publish/http_target.h"
#include "vanish.h"

#include <stdio.h>
#include <string.h>

#define JOB(id, flags) "job report " id "0000000000000000000000000000000 $N 600000 " flags
#define POST_JOB "POST /v1/jobs/report?once_per=10m&ttl=20s"
#define POST_LOCK "POST /v1/locks/door?ttl=20s&wait=15s&id="
#define WORK "GET /v1/leader?work=70s"

static const struct probe job_is_free = {JOB("f", "1"), "run "};
static const struct probe lock_is_free = {"lock 1 0 1 door", "locked "};
static const struct probe can_attach = {"attach", "ok"};

/* "a" leads, and "b" follows. */
const struct command commands[] = {
    /* Elections */
    {.request = {NODE_A, "check"}},
    {.request = {NODE_A, "status"}},
    {.request = {NODE_A, "overview"}},
    {.request = {NODE_A, "nonsense"}},
    {.request = {NODE_A, "watch"},
     .contrary = {NODE_A, "resign"},
     .replies = {"leader ", "follower "},
     .endless = true},
    {.request = {NODE_A, "attach"},
     .contrary = {NODE_B, "transfer b"},
     .next = {{"ok", "lease"}, {"revoke ", "lease"}},
     .replies = {"ok", "lease ", "revoke "},
     .endless = true,
     .probe = &can_attach},
    {.request = {NODE_A, "attach"},
     .contrary = {NODE_A, "attach"},
     .next = {{"ok", "resign"}, {"revoke ", "done $T"}},
     .replies = {"ok", "revoke "},
     .endless = true,
     .probe = &can_attach},
    {.request = {NODE_A, "resign"},
     .before = {NODE_A, "attach"},
     .contrary = {NODE_B, "transfer a"},
     .replies = {"ok", "shutting-down"}},
    {.request = {NODE_A, "GET /v1/elections/billing?index=$I&wait=20s"},
     .contrary = {NODE_A, "resign"},
     .replies = {"held", "resumed", "HTTP 200"}},
    {.request = {NODE_B, "GET /v1/leader?work=0s&sleep=20s"},
     .contrary = {NODE_A, "resign"},
     .replies = {"held", "resumed", "HTTP 204"}},

    /* Members */
    {.request = {NODE_A, "members"}},
    {.request = {NODE_A, "read-members"}, .replies = {"{", "store-unavailable"}},
    {.request = {NODE_A, "history"}, .replies = {"{", "store-unavailable"}},
    {.request = {NODE_A, "transfer b"},
     .contrary = {NODE_A, "pause b 0 1"},
     .replies = {"ok", "wait ", "has not seen the request", "store-unavailable"}},
    {.request = {NODE_A, "transfer b"},
     .before = {NODE_A, WORK},
     .contrary = {NODE_B, "leave"},
     .replies = {"hands over after it", "the request has expired"}},
    {.request = {NODE_A, "pause b 0 0"},
     .contrary = {NODE_A, "resume b"},
     .replies = {"ok", "will confirm it", "the pause is gone", "its outcome is unknown"}},
    {.request = {NODE_B, "pause a 0 0"},
     .before = {NODE_A, WORK},
     .contrary = {NODE_A, "resume a"},
     .replies = {"has not confirmed it"}},
    {.request = {NODE_A, "pause a 8000 1"},
     .before = {NODE_A, WORK},
     .contrary = {NODE_B, "resume a"},
     .replies = {"steps down after it", "the pause ended"}},
    {.request = {NODE_A, "resume b"},
     .before = {NODE_A, "pause b 0 0"},
     .contrary = {NODE_A, "pause b 0 0"},
     .replies = {"ok", "will confirm it", "did not answer", "its outcome is unknown"}},
    {.request = {NODE_A, "leave"},
     .before = {NODE_A, "attach"},
     .contrary = {NODE_B, "transfer a"},
     .replies = {"ok", "shutting-down"}},
    {.request = {NODE_A, "leave nowait"}, .before = {NODE_A, WORK}, .replies = {"at-work"}},

    /* Jobs */
    {.request = {NODE_A, "jobs"}},
    {.request = {NODE_A, JOB("a", "0")},
     .contrary = {NODE_A, "forget report"},
     .next = {{"run ", "ended 0"}},
     .replies = {"wait ", "run ", "ok"},
     .probe = &job_is_free},
    {.request = {NODE_A, JOB("a", "1")},
     .before = {NODE_B, JOB("b", "0")},
     .contrary = {NODE_A, JOB("a", "1")},
     .replies = {"busy "},
     .probe = &job_is_free},
    {.request = {NODE_A, "read-jobs"}, .replies = {"{", "store-unavailable"}},
    {.request = {NODE_A, "runs report"},
     .before = {NODE_A, POST_JOB},
     .contrary = {NODE_A, "DELETE /v1/jobs/report?token=$T"},
     .replies = {"{", "store-unavailable"},
     .probe = &job_is_free},
    {.request = {NODE_A, "forget report"},
     .before = {NODE_A, POST_JOB},
     .then = "DELETE /v1/jobs/report?token=$T",
     .contrary = {NODE_A, JOB("c", "1")},
     .replies = {"ok", "store-unavailable"},
     .probe = &job_is_free},
    {.request = {NODE_A, POST_JOB},
     .contrary = {NODE_A, POST_JOB},
     .replies = {"held", "resumed", "HTTP 200", "HTTP 503"},
     .probe = &job_is_free},
    {.request = {NODE_A, "DELETE /v1/jobs/report?token=$T"},
     .before = {NODE_A, POST_JOB},
     .contrary = {NODE_A, POST_JOB "&now=1"},
     .replies = {"held", "resumed", "HTTP 204"},
     .probe = &job_is_free},

    /* Named locks */
    {.request = {NODE_A, "break door"}, .before = {NODE_A, "lock 1 - 1 door"}},
    {.request = {NODE_A, "lock 1 - 1 door"},
     .contrary = {NODE_B, "lock 1 - 1 door"},
     .next = {{"lease ", "unlock 1"}},
     .replies = {"features ", "wait ", "locked ", "lease ", "released "},
     .endless = true,
     .probe = &lock_is_free},
    {.request = {NODE_A, "lock 1 - 1 door\nlock 2 5000 1 door"},
     .before = {NODE_A, "lock 1 - 1 gate"},
     .contrary = {NODE_A, "break door"},
     .replies = {"busy ", "lost "},
     .endless = true,
     .probe = &lock_is_free},
    {.request = {NODE_A, "locks"},
     .contrary = {NODE_A, "locks"},
     .replies = {"{", "store-unavailable"}},
    {.request = {NODE_A, "GET /v1/locks"},
     .contrary = {NODE_A, "locks door"},
     .replies = {"held", "resumed", "HTTP 200", "HTTP 503"}},
    {.request = {NODE_A, POST_LOCK "one"},
     .contrary = {NODE_A, "DELETE /v1/locks/door?id=one"},
     .replies = {"held", "resumed", "HTTP 200", "HTTP 410", "HTTP 503"},
     .probe = &lock_is_free},
    {.request = {NODE_A, POST_LOCK "one"},
     .before = {NODE_A, POST_LOCK "two"},
     .contrary = {NODE_A, POST_LOCK "one"},
     .replies = {"HTTP 409"},
     .probe = &lock_is_free},
    {.request = {NODE_A, "DELETE /v1/locks/door?id=one"},
     .before = {NODE_A, POST_LOCK "one"},
     .contrary = {NODE_A, POST_LOCK "one"},
     .replies = {"held", "resumed", "HTTP 204"},
     .probe = &lock_is_free},

    /* The private sidecar of an operator's command */
    {.request = {NODE_GUEST, "rights locks"},
     .contrary = {NODE_GUEST, "rights jobs"},
     .replies = {"\"usable\":true", "\"usable\":false"}},
    {.request = {NODE_GUEST, "pause c 0 1"},
     .contrary = {NODE_A, "resume c"},
     .replies = {"ok", "store-unavailable"}},

    /* Requests that are never held */
    {.request = {NODE_A, "GET /"}},
    {.request = {NODE_A, "GET /v1/leader"}},
    {.request = {NODE_A, "GET /v1/elections"}},
    {.request = {NODE_A, "GET /v1/elections/billing/jobs"}},
    {.request = {NODE_A, "GET /v1/members"}},
    {.request = {NODE_A, "GET /v1/history"}},
    {.request = {NODE_A, "GET /ui"}},
    {.request = {NODE_A, "GET /ui/status"}},
};
const size_t command_count = sizeof commands / sizeof commands[0];

/* --- Is the table complete? ------------------------------------------------------------------- */

/* The compiler reports a route that is missing here. NULL: it only gets an error. */
static const char *path_of(enum http_route route, bool *exists) {
    *exists = true;
    switch (route) {
    case ROUTE_UNKNOWN:
    case ROUTE_BAD:
    case ROUTE_SERVER:
        return nullptr;
    case ROUTE_ROOT:
        return "/";
    case ROUTE_LIST:
        return "/v1/elections";
    case ROUTE_ELECTION:
        return "/v1/elections/billing";
    case ROUTE_JOBS:
        return "/v1/elections/billing/jobs";
    case ROUTE_MEMBERS:
        return "/v1/members";
    case ROUTE_HISTORY:
        return "/v1/history";
    case ROUTE_LOCKS:
        return "/v1/locks";
    case ROUTE_JOB_RUN:
        return "/v1/jobs";
    case ROUTE_UI:
        return "/ui";
    case ROUTE_UI_STATUS:
        return "/ui/status";
    case ROUTE_LEADER:
        return "/v1/leader";
    }
    *exists = false;
    return nullptr;
}

static enum http_route route_of(const char *request) {
    char target[HTTP_TARGET_MAX];
    struct http_path path;
    snprintf(target, sizeof target, "%s", strchr(request, ' ') + 1);
    target[strcspn(target, "?")] = '\0';
    http_path_parse(&path, target);
    return path.route;
}

/* Compares the verbs, or the methods and routes. */
static void require_command(const char *request) {
    size_t length = strcspn(request, " ");
    for (size_t i = 0; i < command_count; i++) {
        const char *text = commands[i].request.text;
        if (strcspn(text, " ") == length && strncmp(text, request, length) == 0 &&
            (!request_is_http(request) || route_of(text) == route_of(request))) {
            return;
        }
    }
    die("\"%s\" is not tested; add it to vanish_commands.c", request);
}

static void check_methods(const char *path) {
    static const char *const methods[] = {"GET", "POST", "PUT", "PATCH", "DELETE"};
    for (size_t i = 0; i < sizeof methods / sizeof methods[0]; i++) {
        struct caller caller = {.node = nullptr};
        char request[64];
        snprintf(request, sizeof request, "%s %s", methods[i], path);
        caller_start(&caller, &nodes[NODE_A], request);
        sidecars_settle();
        if (strcmp(caller.reply, "HTTP 405") != 0) {
            require_command(request);
        }
        caller_finish(&caller);
    }
}

static void check_complete(void *) {
    for (const struct node *node = nodes; node < nodes + NODES; node++) {
        for (size_t i = 0; node->verbs[i] != nullptr; i++) {
            require_command(node->verbs[i]);
        }
    }
    bool exists = true;
    for (enum http_route route = 0; exists; route++) {
        const char *path = path_of(route, &exists);
        if (path != nullptr) {
            check_methods(path);
        }
    }
}

void commands_check_complete(const char *directory) {
    sidecars_run(
        &(struct sidecars_setup){.directory = directory, .guest = true, .play = check_complete});
}
