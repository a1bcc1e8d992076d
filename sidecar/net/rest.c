/*
 * When a call is sent again, and which reply counts.
 *
 * A "call" is one rest_send(), and an "attempt" is one HTTP request for it. An attempt ends with
 * its final reply or an error; http_client.c skips interim replies (1xx). The "adapter" is the code
 * for one service, such as etcd, and tells us what each reply means.
 *
 * A leader renews its Lease on Kubernetes, and no reply comes. If the connection is dead, waiting
 * would cost it the lease, so we send a copy. But if the server is only slow, the copy conflicts
 * with the original, and reporting that would hide a success. The default ttl there is 15 s, so
 * the patience is 2 s (ttl/6, at most 2 s), unless patience.h lengthens it:
 *
 *     0.0  Attempt 1 is sent. The server applies it, but its reply is delayed.
 *     2.0  The reply is overdue. Attempt 2 is sent on a new connection, and attempt 1 goes on.
 *     2.4  Attempt 2 is refused as a conflict. It took 0.4 s, so we wait for another 0.4 s.
 *     2.6  The success of attempt 1 arrives, and ends the call.
 *     2.8  Without that success, the call would fail now, with the conflict.
 *
 * So a success of any attempt ends the call, but a failure may not. Unless the adapter wants the
 * call repeated, outlasts_failure() takes the first row that fits:
 *
 *     the failure                           the call
 *     no other attempt runs                 fails now, or after the pause if it backs off
 *     no refusal, or from a wrong server    goes on; the next attempt is due within patience_ns / 4
 *     is_conflict(), of the oldest attempt  fails now
 *     an overload                           goes on
 *     another refusal                       fails after as long again, at most patience_ns
 *
 * A call is in one of three states, and ends at request.deadline_ns at the latest. Only a stream
 * that has been sent has no deadline.
 *
 *     waiting    No attempt runs. may_send() holds it back, for a login or for lack of room.
 *     in flight  One to three attempts run. The next one is due at next_attempt_ns.
 *     gave_up    No further attempt starts. fail_at() has lowered request.deadline_ns. At that time
 *                `failure` becomes the result, unless an attempt has ended the call before.
 *
 * try_next_attempt() also runs inside rest_send(), which must not call `done`. So it never ends a
 * call. It calls fail_at() with the current time, and the timer does the rest.
 */
#include "net/rest.h"

#include "base/clock.h"
#include "base/list.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/minmax.h"
#include "base/parse.h"
#include "base/timer.h"
#include "net/patience.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr size_t REPLY_MAX = (size_t)2 << 20; /* also of one message */
/* Of JSON values in one reply or message. Parsed, each takes up to 260 bytes however short it is. A
 * pod with 2,000 environment variables has about half as many. The worst reply within both limits
 * takes about 17 MB, and 16 at once 46 MB. */
constexpr int VALUES_MAX = 32768;
#define TOO_MANY_VALUES "the reply is too large: it has more than 32768 JSON values"
/* Every call may keep a failure while it pauses. Of a longer one, only the problem is kept. */
constexpr int KEPT_FAILURE_MAX = 4096;
/* Each call in flight takes a connection. Streams are not counted. */
constexpr int IN_FLIGHT_MAX = 16;
constexpr int URGENT_IN_FLIGHT_MAX = 48;
constexpr int ATTEMPTS_MAX = 3; /* of one call, at a time */
constexpr int64_t LINGER_NS = 60 * NS_PER_S;

/* One HTTP request in flight. */
struct attempt {
    struct list_link link;
    struct rest *rest;
    struct rest_call *call; /* NULL: it is rest.lingering */
    struct http_transfer *transfer;
    const char *base; /* of the target */
    unsigned generation;
    int64_t sent_ns;
};

struct rest_call {
    struct list_link link;
    struct rest *rest;
    struct rest_request request;
    char *path, *body;
    struct list attempts;    /* the oldest first */
    unsigned running, ended; /* attempts */
    int64_t next_attempt_ns;
    bool was_overdue;
    struct rest_reply *failure; /* since the last attempt started; NULL: none */
    json_t *failure_json;
    bool gave_up; /* `failure` is the result, unless an attempt succeeds before the deadline */
    char *unread; /* of a stream, with a NUL */
    size_t unread_size;
};

struct rest {
    struct rest_setup setup;
    struct http_client *http; /* NULL: closed */
    struct list calls;
    struct rest_call *reading; /* the stream in on_chunk(); NULL once it is cancelled */
    size_t in_flight;
    bool held;
    bool inspecting; /* nothing is sent or cancelled meanwhile */
    struct patience patience;
    /* An attempt that has outlived its call. A late reply shows that the server is overloaded and
     * not gone, and saves the connection. */
    struct attempt *lingering;
    struct timer timer; /* the next attempt or deadline */
};

const char *rest_text(const json_t *object, const char *name) {
    const char *text = json_string_value(json_object_get(object, name));
    return text != nullptr ? text : "";
}

bool rest_number(const json_t *object, const char *name, uint64_t max, uint64_t *number) {
    const char *text = rest_text(object, name);
    return parse_whole(text, strlen(text), max, number);
}

const char *rest_tls_advice(const struct rest_attempt *attempt) {
    const struct http_client_reply *http = attempt->http;
    if (strncmp(attempt->base, "https", 5) != 0) {
        bool wants_tls = http->dropped || strstr(http->body, "to an HTTPS server") != nullptr;
        return wants_tls ? "; if this port uses TLS, write https:// in the URL" : "";
    }
    if (http->untrusted) {
        return "; check --tls-ca, and that the certificate names this host, or see --tls-verify";
    }
    return http->no_handshake ? "; does the server use TLS on this port?" : "";
}

/* A value starts the text, or follows a bracket or a comma. */
static bool has_too_many_values(const char *text, size_t size) {
    size_t values = 1;
    bool in_string = false;
    for (size_t i = 0; i < size && values <= VALUES_MAX; i++) {
        if (text[i] == '"') {
            in_string = !in_string;
        } else if (in_string) {
            i += text[i] == '\\' ? 1 : 0;
        } else if (text[i] == ',') {
            values++;
        } else if (text[i] == '[' || text[i] == '{') {
            values += i + 1 < size && (text[i + 1] == ']' || text[i + 1] == '}') ? 0 : 1;
        }
    }
    return values > VALUES_MAX;
}

static json_t *parse_object(const char *text, size_t size) {
    json_t *json = json_loadb(text, size, 0, nullptr);
    if (!json_is_object(json)) {
        json_decref(json);
        return nullptr;
    }
    return json;
}

/* --- The end of a call ------------------------------------------------------------------------ */

static bool is_stream(const struct rest_call *call) {
    return call->request.message != nullptr;
}

static void detach(struct attempt *attempt) {
    struct rest_call *call = attempt->call;
    if (call == nullptr) {
        attempt->rest->lingering = nullptr;
        return;
    }
    list_remove(&call->attempts, &attempt->link);
    call->running--;
    call->rest->in_flight -= call->running == 0 && !is_stream(call);
    attempt->call = nullptr;
}

static void cancel(struct attempt *attempt) {
    if (attempt != nullptr) {
        http_client_cancel(attempt->transfer);
        detach(attempt);
        free(attempt);
    }
}

static void forget_failure(struct rest_call *call) {
    free(call->failure);
    json_decref(call->failure_json);
    call->failure = nullptr;
    call->failure_json = nullptr;
}

static void destroy(struct rest *rest, struct rest_call *call) {
    LIST_EACH (attempt, &call->attempts, struct attempt, link) {
        cancel(attempt);
    }
    if (rest->reading == call) {
        rest->reading = nullptr;
    }
    list_remove(&rest->calls, &call->link);
    memory_free_secret(call->body);
    free(call->path);
    forget_failure(call);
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
    struct rest_call *call = ((struct attempt *)context)->call;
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
    for (char *line_end;
         status == 200 && (line_end = memchr(at, '\n', (size_t)(end - at))) != nullptr;
         at = line_end + 1) {
        if (has_too_many_values(at, (size_t)(line_end - at))) {
            finish(rest, call, &(struct rest_reply){.problem = {TOO_MANY_VALUES}, .refused = true});
            return;
        }
        json_t *json = parse_object(at, (size_t)(line_end - at));
        if (json != nullptr) {
            call->request.message(call->request.context, json);
            json_decref(json);
        }
        if (rest->reading == nullptr) {
            return;
        }
    }
    call->unread_size = (size_t)(end - at);
    memmove(call->unread, at, call->unread_size + 1);
}

static void keep_failure(struct rest_call *call, const struct rest_reply *reply, json_t *json) {
    assert(rest_failed(reply));
    forget_failure(call);
    call->failure = memory_zeroed(1, sizeof *call->failure);
    *call->failure = *reply;
    call->failure->json = call->failure_json = json_incref(json);
    call->unread_size = 0;
}

static void fail_at(struct rest_call *call, int64_t at_ns) {
    call->gave_up = true;
    call->request.deadline_ns = min_i64(call->request.deadline_ns, at_ns);
}

/* Returns whether the adapter wants the call repeated. */
static bool inspect(struct rest_call *call, const struct attempt *attempt,
                    const struct http_client_reply *http, struct rest_reply *reply) {
    const struct rest_setup *setup = &call->rest->setup;
    struct rest_attempt ended = {.request = &call->request,
                                 .http = http,
                                 .base = attempt->base,
                                 .number = ++call->ended,
                                 .sent_ns = attempt->sent_ns,
                                 .was_overdue = call->was_overdue,
                                 .outdated = attempt->generation != setup->target->generation};
    call->rest->inspecting = true;
    bool repeat = setup->inspect(setup->context, &ended, reply);
    call->rest->inspecting = false;
    return repeat;
}

/* Decides how a call goes on after the failure that it has just kept. Returns false if it ends. */
static bool outlasts_failure(struct rest_call *call, int64_t sent_ns, int64_t now_ns) {
    const struct rest_request *request = &call->request;
    const struct rest_reply *reply = call->failure;
    if (call->running == 0) {
        bool pauses = request->backs_off && !(request->yields && reply->overloaded);
        int64_t until_ns = now_ns + (pauses ? reply->pause_ns : 0);
        fail_at(call, request->patience_ns > 0 ? min_i64(until_ns, sent_ns + request->patience_ns)
                                               : until_ns);
        return request->deadline_ns > now_ns;
    }
    if (!reply->refused || reply->wrong_server) {
        call->next_attempt_ns = min_i64(call->next_attempt_ns, now_ns + request->patience_ns / 4);
    } else if (!reply->rerouted && request->is_conflict != nullptr && request->is_conflict(reply)) {
        /* The conflict is probably with another writer. If it is with our copy, a read shows it. */
        return false;
    } else if (!reply->overloaded) {
        /* A write conflicts with its own copy, whose success may be on its way. */
        fail_at(call, now_ns + min_i64(now_ns - sent_ns, request->patience_ns));
    }
    return true;
}

static void handle_reply(struct rest_call *call, const struct attempt *attempt,
                         struct http_client_reply http, int64_t now_ns) {
    struct rest *rest = call->rest;
    const struct attempt *oldest = LIST_ITEM(call->attempts.first, struct attempt, link);
    if (call->unread_size > 0) {
        http.body = call->unread;
        http.size = call->unread_size;
    }
    if (http.error == nullptr && has_too_many_values(http.body, http.size)) {
        http.error = TOO_MANY_VALUES;
    }
    json_t *json = http.error == nullptr ? parse_object(http.body, http.size) : nullptr;
    struct rest_reply reply = {.status = http.error == nullptr ? http.status : 0,
                               .json = json,
                               .rerouted = oldest != nullptr && oldest->sent_ns < attempt->sent_ns};
    bool repeat = inspect(call, attempt, &http, &reply) && !call->gave_up;
    if (reply.wrong_server) {
        http_client_disconnect(&http);
        http_client_retire(rest->http, now_ns);
    } else if (reply.status != 0 && !is_stream(call)) {
        patience_replied(&rest->patience, attempt->sent_ns, now_ns);
        cancel(rest->lingering);
        if (reply.rerouted) {
            http_client_retire(rest->http, attempt->sent_ns);
        }
    }
    if (rest_failed(&reply)) {
        bool keeps_json = reply.json != nullptr && http.size <= KEPT_FAILURE_MAX;
        keep_failure(call, &reply, keeps_json ? json : nullptr);
    }
    if (repeat) {
        call->next_attempt_ns = now_ns;
    } else if (!rest_failed(&reply) || !outlasts_failure(call, attempt->sent_ns, now_ns)) {
        finish(rest, call, &reply);
    }
    json_decref(json);
}

static void on_done(void *context, const struct http_client_reply *http) {
    struct attempt *attempt = context;
    struct rest_call *call = attempt->call;
    struct rest *rest = attempt->rest;
    int64_t now_ns = clock_now().boot_ns;
    detach(attempt);
    if (call != nullptr) {
        handle_reply(call, attempt, *http, now_ns);
    } else if (http->error == nullptr && http->status < 500) {
        patience_replied(&rest->patience, attempt->sent_ns, now_ns);
    }
    free(attempt);
    send_waiting(rest);
}

/* --- Deadlines -------------------------------------------------------------------------------- */

static struct rest_reply time_out(struct rest *rest, struct rest_call *call, int64_t now_ns) {
    const struct rest_request *request = &call->request;
    struct attempt *oldest = LIST_ITEM(call->attempts.first, struct attempt, link);
    struct attempt *newest = LIST_ITEM(call->attempts.last, struct attempt, link);
    struct http_client_reply http = {.error = http_client_suspect(newest->transfer), .body = ""};
    struct rest_reply reply = {.overloaded =
                                   request->patience_ns > 0 &&
                                   patience_ns(&rest->patience, 0, now_ns) > request->patience_ns};
    inspect(call, newest, &http, &reply);
    if (!reply.overloaded) {
        http_client_retire(rest->http, oldest->sent_ns);
    }
    if (rest->lingering == nullptr && request->patience_ns > 0 && !request->urgent) {
        detach(oldest);
        rest->lingering = oldest;
    }
    return reply;
}

static void expire(struct rest *rest, struct rest_call *call, int64_t now_ns) {
    struct rest_reply reply = {.status = 0};
    json_t *json = json_incref(call->failure_json);
    const struct rest_reply *last = call->failure;
    /* A refusal that the adapter wanted repeated is not the cause: a login would have cured it. */
    bool awaits_login = rest->held || (last != nullptr && last->refused && !last->overloaded &&
                                       !last->wrong_server);
    if (last != nullptr && (call->gave_up || !awaits_login)) {
        reply = *last;
    } else if (call->running > 0) {
        reply = time_out(rest, call, now_ns);
    } else {
        error_set(&reply.problem, "%s: timeout while waiting for %s", rest->setup.target->base,
                  awaits_login ? "the login" : "earlier requests");
    }
    finish(rest, call, &reply);
    json_decref(json);
}

static int64_t deadline_of(const struct rest_call *call) {
    return is_stream(call) && call->running > 0 ? NEVER_NS : call->request.deadline_ns;
}

/* Ends one call at most. The timer fires again for the next one. */
static void on_timer(struct timer *timer) {
    struct rest *rest = timer->context;
    int64_t now_ns = clock_now().boot_ns;
    LIST_EACH (call, &rest->calls, struct rest_call, link) {
        if (deadline_of(call) <= now_ns) {
            expire(rest, call, now_ns);
            break;
        }
    }
    send_waiting(rest);
}

/* --- Sending ---------------------------------------------------------------------------------- */

static void start_attempt(struct rest *rest, struct rest_call *call, int64_t now_ns) {
    const struct rest_request *request = &call->request;
    const struct rest_target *target = rest->setup.target;
    const char *headers[4] = {request->content_type != nullptr ? request->content_type
                                                               : "Content-Type: application/json"};
    size_t count = 1;
    if (target->authorization != nullptr) {
        headers[count++] = target->authorization;
        /* The line is "Authorization: TOKEN" or "Authorization: Bearer TOKEN". */
        log_add_secret(strrchr(target->authorization, ' ') + 1);
    }
    headers[count] = target->header;
    char *url = memory_format("%s%s", target->base, call->path);
    struct attempt *attempt = memory_zeroed(1, sizeof *attempt);
    *attempt = (struct attempt){.rest = rest,
                                .call = call,
                                .base = target->base,
                                .generation = target->generation,
                                .sent_ns = now_ns};
    int64_t timeout_ns =
        is_stream(call) ? request->silence_ns : request->deadline_ns - now_ns + LINGER_NS;
    struct http_client_request http = {.method = request->method,
                                       .url = url,
                                       .headers = call->body != nullptr ? headers : headers + 1,
                                       .body = call->body,
                                       .body_size = call->body != nullptr ? strlen(call->body) : 0,
                                       .timeout_ms =
                                           (uint64_t)((timeout_ns + NS_PER_MS - 1) / NS_PER_MS),
                                       .reply_max = REPLY_MAX,
                                       .fresh = request->fresh || call->running > 0,
                                       .chunk = is_stream(call) ? on_chunk : nullptr,
                                       .done = on_done,
                                       .context = attempt};
    attempt->transfer = http_client_send(rest->http, &http);
    list_append(&call->attempts, &attempt->link);
    rest->in_flight += call->running == 0 && !is_stream(call);
    call->running++;
    forget_failure(call);
    free(url);
}

/* The call's next attempt is due. */
static void try_next_attempt(struct rest *rest, struct rest_call *call, int64_t now_ns) {
    const struct rest_request *request = &call->request;
    if (rest->setup.target->refusal != nullptr) {
        struct rest_reply reply = {.refused = true};
        error_set(&reply.problem, "%s", rest->setup.target->refusal);
        keep_failure(call, &reply, nullptr);
        fail_at(call, now_ns);
        return;
    }
    call->next_attempt_ns = request->patience_ns == 0
                                ? NEVER_NS
                                : patience_ends_ns(&rest->patience, request->patience_ns,
                                                   request->urgent, now_ns, request->deadline_ns);
    if (call->running > 0 && request->is_pressing != nullptr &&
        !request->is_pressing(request->context)) {
        return;
    }
    if (call->running > 0 && call->failure == nullptr) {
        const struct attempt *newest = LIST_ITEM(call->attempts.last, struct attempt, link);
        call->was_overdue = true;
        http_client_suspect(newest->transfer);
        if (rest->setup.overdue != nullptr) {
            rest->setup.overdue(rest->setup.context, newest->base);
        }
    }
    if (request->is_obsolete != nullptr && request->is_obsolete(request->context)) {
        keep_failure(call, &(struct rest_reply){.problem = {"withdrawn"}, .withdrawn = true},
                     nullptr);
        fail_at(call, now_ns);
        return;
    }
    if (call->running == ATTEMPTS_MAX) { /* a slow server answers the oldest first, so that stays */
        cancel(LIST_ITEM(call->attempts.first->next, struct attempt, link));
    }
    start_attempt(rest, call, now_ns);
}

static bool may_send(const struct rest *rest, const struct rest_call *call, int64_t now_ns) {
    if (call->gave_up || now_ns >= call->request.deadline_ns) {
        return false;
    }
    size_t max = call->request.urgent ? URGENT_IN_FLIGHT_MAX : IN_FLIGHT_MAX;
    bool has_room = is_stream(call) || call->running > 0 || rest->in_flight < max;
    return call->request.login || (!rest->held && has_room);
}

static void send_waiting(struct rest *rest) {
    if (rest->inspecting) {
        return;
    }
    int64_t now_ns = clock_now().boot_ns;
    int64_t next_ns = NEVER_NS;
    LIST_EACH (call, &rest->calls, struct rest_call, link) {
        if (may_send(rest, call, now_ns)) {
            if (call->next_attempt_ns <= now_ns) {
                try_next_attempt(rest, call, now_ns);
            }
            next_ns = min_i64(next_ns, call->next_attempt_ns);
        }
        next_ns = min_i64(next_ns, deadline_of(call));
    }
    timer_start(&rest->timer, next_ns);
}

/* Frees `json`. These characters can only be in its strings. */
static char *escape_html(char *json) {
    char *escaped = memory_grow(nullptr, strlen(json) + 1, sizeof "\\u0026" - 1);
    char *end = escaped;
    for (const char *at = json; *at != '\0'; at++) {
        if (*at == '<' || *at == '>' || *at == '&') {
            end = stpcpy(end, *at == '<' ? "\\u003c" : *at == '>' ? "\\u003e" : "\\u0026");
        } else if (strncmp(at, "\xe2\x80\xa8", 3) == 0 || strncmp(at, "\xe2\x80\xa9", 3) == 0) {
            at += 2;
            end = stpcpy(end, *at == '\xa8' ? "\\u2028" : "\\u2029");
        } else {
            *end++ = *at;
        }
    }
    *end = '\0';
    memory_free_secret(json);
    return escaped;
}

struct rest_call *rest_send(struct rest *rest, const struct rest_request *request) {
    assert(rest->http != nullptr && request->done != nullptr);
    assert(request->message == nullptr || request->patience_ns == 0);
    struct rest_call *call = memory_zeroed(1, sizeof *call);
    call->rest = rest;
    call->path = memory_text(request->path);
    if (request->body != nullptr) {
        call->body = json_dumps(request->body, JSON_COMPACT);
        if (call->body == nullptr) {
            abort(); /* out of memory */
        }
        if (request->escapes_html) {
            call->body = escape_html(call->body);
        }
        json_decref(request->body);
    }
    call->request = *request;
    call->request.path = call->path;
    call->request.body = nullptr;
    list_append(&rest->calls, &call->link);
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
    timer_init(&rest->timer, setup->loop, setup->handles, on_timer, rest);
    rest->timer.input_first = true;
    return rest;
}

void rest_close(struct rest *rest) {
    cancel(rest->lingering);
    LIST_EACH (call, &rest->calls, struct rest_call, link) {
        destroy(rest, call);
    }
    http_client_close(rest->http);
    rest->http = nullptr;
    timer_close(&rest->timer);
}

void rest_free(struct rest *rest) {
    assert(rest->http == nullptr);
    free(rest);
}
