#include "net/rest.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/parse.h"
#include "base/timer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>

#define REPLY_MAX ((size_t)2 << 20) /* also of one message */
/* Each call in flight takes a connection. Streams are not counted. */
#define IN_FLIGHT_MAX 16
#define URGENT_IN_FLIGHT_MAX 48

struct rest_call {
    TAILQ_ENTRY(rest_call) link;
    struct rest *rest;
    struct rest_request request;
    char *path, *body;
    struct http_transfer *transfer; /* NULL: it waits */
    unsigned attempts;
    const char *base;           /* of the target, at the last attempt */
    unsigned generation;        /* the same */
    struct rest_reply *failure; /* of the last attempt, without its JSON; NULL: none */
    bool backing_off;           /* `failure` is the result, to be reported at the deadline */
    char *unread;               /* of a stream, with a NUL */
    size_t unread_size;
};

struct rest {
    struct rest_setup setup;
    struct http_client *http; /* NULL: closed */
    TAILQ_HEAD(, rest_call) calls;
    struct rest_call *reading; /* the stream in on_chunk(); NULL once it is cancelled */
    size_t in_flight;
    bool held;
    struct timer timer; /* the first deadline of a call that waits */
};

const char *rest_text(const json_t *object, const char *name) {
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "";
}

bool rest_number(const json_t *object, const char *name, uint64_t max, uint64_t *number) {
    const char *text = rest_text(object, name);
    return parse_whole(text, strlen(text), max, number);
}

const char *rest_tls_advice(const struct rest_attempt *attempt) {
    const struct http_reply *http = attempt->http;
    if (strncmp(attempt->base, "https", 5) != 0) {
        bool wants_tls = http->dropped || strstr(http->body, "to an HTTPS server") != NULL;
        return wants_tls ? "; if this port uses TLS, write https:// in the URL" : "";
    }
    if (http->untrusted) {
        return "; check --tls-ca, and that the certificate names this host";
    }
    return http->no_handshake ? "; does the server use TLS on this port?" : "";
}

static json_t *parse_object(const char *text, size_t size) {
    json_t *json = json_loadb(text, size, 0, NULL);
    if (!json_is_object(json)) {
        json_decref(json);
        return NULL;
    }
    return json;
}

/* --- The end of a call ------------------------------------------------------------------------ */

static bool is_stream(const struct rest_call *call) {
    return call->request.message != NULL;
}

static void end_transfer(struct rest_call *call) {
    call->transfer = NULL;
    call->rest->in_flight -= !is_stream(call);
}

static void destroy(struct rest *rest, struct rest_call *call) {
    if (call->transfer != NULL) {
        http_client_cancel(call->transfer);
        end_transfer(call);
    }
    if (rest->reading == call) {
        rest->reading = NULL;
    }
    TAILQ_REMOVE(&rest->calls, call, link);
    memory_free_secret(call->body);
    free(call->path);
    free(call->failure);
    free(call->unread);
    free(call);
}

static void finish(struct rest *rest, struct rest_call *call, const struct rest_reply *reply) {
    struct rest_request request = call->request;
    destroy(rest, call);
    request.done(request.context, reply);
}

/* --- Replies ---------------------------------------------------------------------------------- */

static void send_waiting(struct rest *rest);

static void on_chunk(void *context, int status, const char *bytes, size_t size) {
    struct rest_call *call = context;
    struct rest *rest = call->rest;
    if (size > REPLY_MAX - call->unread_size) {
        finish(rest, call,
               &(struct rest_reply){.problem = {"a message is too long"}, .refused = true});
        return;
    }
    call->unread = memory_grow(call->unread, call->unread_size + size + 1, 1);
    memcpy(call->unread + call->unread_size, bytes, size);
    call->unread_size += size;
    char *at = call->unread;
    char *end = at + call->unread_size;
    *end = '\0';
    rest->reading = call;
    /* With another status, the body is an error message. */
    for (char *line_end; status == 200 && (line_end = memchr(at, '\n', (size_t)(end - at))) != NULL;
         at = line_end + 1) {
        json_t *json = parse_object(at, (size_t)(line_end - at));
        if (json != NULL) {
            call->request.message(call->request.context, json);
            json_decref(json);
        }
        if (rest->reading == NULL) {
            return;
        }
    }
    call->unread_size = (size_t)(end - at);
    memmove(call->unread, at, call->unread_size + 1);
}

static void keep_failure(struct rest_call *call, const struct rest_reply *reply) {
    assert(rest_failed(reply));
    call->failure = memory_grow(call->failure, 1, sizeof *call->failure);
    *call->failure = *reply;
    call->failure->json = NULL;
    call->unread_size = 0;
}

static void on_done(void *context, const struct http_reply *result) {
    struct rest_call *call = context;
    struct rest *rest = call->rest;
    struct http_reply http = *result;
    end_transfer(call);
    if (call->unread_size > 0) {
        http.body = call->unread;
        http.size = call->unread_size;
    }
    json_t *json = http.error == NULL ? parse_object(http.body, http.size) : NULL;
    struct rest_reply reply = {.status = http.error == NULL ? http.status : 0, .json = json};
    struct rest_attempt attempt = {.request = &call->request,
                                   .http = &http,
                                   .base = call->base,
                                   .number = call->attempts,
                                   .outdated = call->generation != rest->setup.target->generation};
    call->backing_off = true; /* the adapter may send a login, which must not start this call */
    if (rest->setup.inspect(rest->setup.context, &attempt, &reply)) {
        keep_failure(call, &reply);
        call->backing_off = false;
    } else if (call->request.backs_off && reply.pause_ns > 0) {
        keep_failure(call, &reply);
        int64_t until_ns = clock_now().boot_ns + reply.pause_ns;
        if (until_ns < call->request.deadline_ns) {
            call->request.deadline_ns = until_ns;
        }
    } else {
        finish(rest, call, &reply);
    }
    json_decref(json);
    send_waiting(rest);
}

/* --- Sending ---------------------------------------------------------------------------------- */

static void start_attempt(struct rest *rest, struct rest_call *call, int64_t now_ns) {
    const struct rest_request *request = &call->request;
    const struct rest_target *target = rest->setup.target;
    const char *headers[4] = {request->content_type != NULL ? request->content_type
                                                            : "Content-Type: application/json"};
    size_t count = 1;
    if (target->authorization != NULL) {
        headers[count++] = target->authorization;
    }
    headers[count] = target->header;
    char *url;
    if (asprintf(&url, "%s%s", target->base, call->path) < 0) {
        abort(); /* out of memory */
    }
    int64_t timeout_ns = is_stream(call) ? request->silence_ns : request->deadline_ns - now_ns;
    struct http_request http = {.method = request->method,
                                .url = url,
                                .headers = call->body != NULL ? headers : headers + 1,
                                .body = call->body,
                                .body_size = call->body != NULL ? strlen(call->body) : 0,
                                .timeout_ms = (uint64_t)((timeout_ns + NS_PER_MS - 1) / NS_PER_MS),
                                .reply_max = REPLY_MAX,
                                .chunk = is_stream(call) ? on_chunk : NULL,
                                .done = on_done,
                                .context = call};
    call->attempts++;
    call->base = target->base;
    call->generation = target->generation;
    call->transfer = http_client_send(rest->http, &http);
    rest->in_flight += !is_stream(call);
    free(url);
}

static bool may_start(const struct rest *rest, const struct rest_call *call, int64_t now_ns) {
    if (call->backing_off || now_ns >= call->request.deadline_ns) {
        return false;
    }
    size_t max = call->request.urgent ? URGENT_IN_FLIGHT_MAX : IN_FLIGHT_MAX;
    return call->request.login || (!rest->held && (is_stream(call) || rest->in_flight < max));
}

static void send_waiting(struct rest *rest) {
    int64_t now_ns = clock_now().boot_ns;
    int64_t next_ns = NEVER_NS;
    for (struct rest_call *call = TAILQ_FIRST(&rest->calls); call != NULL;
         call = TAILQ_NEXT(call, link)) {
        if (call->transfer != NULL) {
            continue;
        }
        if (may_start(rest, call, now_ns)) {
            start_attempt(rest, call, now_ns);
        } else if (call->request.deadline_ns < next_ns) {
            next_ns = call->request.deadline_ns;
        }
    }
    timer_start(&rest->timer, next_ns);
}

/* Ends one call that has waited until its deadline. The timer fires again for the next one. */
static void on_timer(struct timer *timer) {
    struct rest *rest = timer->context;
    int64_t now_ns = clock_now().boot_ns;
    struct rest_call *call = TAILQ_FIRST(&rest->calls);
    while (call != NULL && (call->transfer != NULL || now_ns < call->request.deadline_ns)) {
        call = TAILQ_NEXT(call, link);
    }
    if (call != NULL) {
        struct rest_reply reply = {.status = 0};
        if (call->failure != NULL && (call->backing_off || !rest->held)) {
            reply = *call->failure;
        } else {
            error_set(&reply.problem, "%s: timeout while waiting for %s", rest->setup.target->base,
                      rest->held ? "the login" : "earlier requests");
        }
        finish(rest, call, &reply);
    }
    send_waiting(rest);
}

struct rest_call *rest_send(struct rest *rest, const struct rest_request *request) {
    assert(rest->http != NULL && request->done != NULL);
    struct rest_call *call = memory_zeroed(1, sizeof *call);
    call->rest = rest;
    call->path = memory_text(request->path);
    if (request->body != NULL) {
        call->body = json_dumps(request->body, JSON_COMPACT);
        if (call->body == NULL) {
            abort(); /* out of memory */
        }
        json_decref(request->body);
    }
    call->request = *request;
    call->request.path = call->path;
    call->request.body = NULL;
    TAILQ_INSERT_TAIL(&rest->calls, call, link);
    send_waiting(rest);
    return call;
}

void rest_cancel(struct rest_call *call) {
    struct rest *rest = call->rest;
    destroy(rest, call);
    send_waiting(rest);
}

void rest_hold(struct rest *rest, bool hold) {
    rest->held = hold;
    send_waiting(rest);
}

/* --- Create and close ------------------------------------------------------------------------- */

struct rest *rest_create(const struct rest_setup *setup) {
    struct rest *rest = memory_zeroed(1, sizeof *rest);
    rest->setup = *setup;
    rest->http = http_client_create(setup->loop, setup->tls);
    TAILQ_INIT(&rest->calls);
    timer_init(&rest->timer, setup->loop, setup->handles, on_timer, rest);
    return rest;
}

void rest_close(struct rest *rest) {
    struct rest_call *next;
    for (struct rest_call *call = TAILQ_FIRST(&rest->calls); call != NULL; call = next) {
        next = TAILQ_NEXT(call, link);
        destroy(rest, call);
    }
    http_client_close(rest->http);
    rest->http = NULL;
    timer_close(&rest->timer);
}

void rest_free(struct rest *rest) {
    assert(rest->http == NULL);
    free(rest);
}
