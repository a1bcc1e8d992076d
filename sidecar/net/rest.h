#ifndef GAVEL_NET_REST_H
#define GAVEL_NET_REST_H

#include "base/error.h"
#include "base/handles.h"
#include "net/http_client.h"

#include <jansson.h>

/*
 * Calls to one service that speaks JSON over HTTP. It limits how many are in flight, holds them
 * back during a login, repeats them if the service's adapter asks for it, and splits streams into
 * messages. Loop thread only.
 *
 * When a reply is overdue, the call is sent again, so the server may get it more than once. rest.c
 * says which reply counts.
 */
struct rest;
struct rest_call;

/* Valid only during the callback. */
struct rest_reply {
    int status;           /* 0: no complete reply */
    const json_t *json;   /* NULL: the body is not a JSON object */
    struct error problem; /* without secrets; empty: success */
    bool refused;         /* the problem is not that the service is down */
    bool overloaded;      /* the problem is that it has too much to do */
    bool denied;          /* the problem is our credentials or rights, and a retry has no chance */
    bool wrong_server;    /* another server may do better, so the connection is closed */
    bool rerouted;        /* an earlier attempt is still unanswered */
    bool withdrawn;       /* see is_obsolete; an earlier attempt may still take effect */
    int64_t pause_ns;     /* how long to back off */
};

struct rest_request {
    const char *method;       /* static */
    const char *path;         /* copied */
    json_t *body;             /* the call takes this reference; NULL: none */
    const char *content_type; /* a static header line; NULL: that of plain JSON */
    int64_t deadline_ns;      /* BOOTTIME, for all attempts; of a stream, for sending it */
    int64_t patience_ns;      /* a reply is overdue after this time at the earliest; 0: never */
    bool fresh;               /* leaves the open connections to other calls */
    bool urgent;              /* queues only once 48 calls are in flight, instead of 16 */
    bool login;               /* is not held back by rest_hold() either */
    bool escapes_html;        /* the body has the escapes that Go's encoding/json would write */
    bool backs_off; /* a failure is reported only after its pause_ns, at most patience_ns */
    bool yields;    /* ... but an overload at once, because the caller backs off longer */

    /* Whether an overdue call is worth another attempt now. NULL: always. */
    bool (*is_pressing)(void *context);
    /* Asked before each attempt. If true, the call fails as `withdrawn` instead. NULL: never. */
    bool (*is_obsolete)(void *context);
    /* Whether a refusal is a conflict after which the caller reads. If the oldest attempt gets one,
     * the call ends without waiting for later attempts. NULL: never. */
    bool (*is_conflict)(const struct rest_reply *reply);

    /* If not NULL, the reply is a stream with one object on each line. */
    void (*message)(void *context, const json_t *json);
    int64_t silence_ns; /* a stream that is silent for this long fails */
    /* Called once, unless the call is cancelled. */
    void (*done)(void *context, const struct rest_reply *reply);
    void *context;
};

/* Where the next attempt goes. The adapter owns it, and may change it at any time. */
struct rest_target {
    const char *base;          /* "https://HOST:PORT"; old ones must stay readable */
    const char *authorization; /* header lines; NULL: none */
    const char *header;
    const char *refusal; /* if not NULL, calls fail with this problem instead of being sent */
    unsigned generation; /* raise it with each change */
};

struct rest_attempt {
    const struct rest_request *request;
    const struct http_client_reply *http;
    const char *base; /* of the target that it was sent to */
    unsigned number;  /* from 1, in the order in which they end */
    int64_t sent_ns;  /* BOOTTIME */
    bool was_overdue; /* the call, not necessarily this attempt */
    bool outdated;    /* the target has changed since it was sent */
};

struct rest_setup {
    uv_loop_t *loop;
    struct open_handles *handles;
    const struct tls *tls; /* NULL: no https */
    const struct rest_target *target;
    /* Sees the result of each attempt, and explains failures in `reply`. Returns true to repeat the
     * call, if there is time left. */
    bool (*inspect)(void *context, const struct rest_attempt *attempt, struct rest_reply *reply);
    /* The reply from `base` is overdue, and another attempt follows. May be NULL. */
    void (*overdue)(void *context, const char *base);
    void *context;
};

struct rest *rest_create(const struct rest_setup *setup);
/* Never calls `done` before it returns, but may call is_obsolete, is_pressing and overdue.
 * `done` and `message` may send, cancel and close. */
struct rest_call *rest_send(struct rest *rest, const struct rest_request *request);
/* Not allowed once `done` has been called. */
void rest_cancel(struct rest_call *call);
/* While `hold` is true, calls wait instead of being sent. */
void rest_hold(struct rest *rest, bool hold);
/* Cancels all calls. Free it once the handles are closed. */
void rest_close(struct rest *rest);
void rest_free(struct rest *rest);

[[nodiscard]] static inline bool rest_failed(const struct rest_reply *reply) {
    return reply->problem.text[0] != '\0';
}

/* A hint to append if a failure suggests wrong TLS settings, or "". */
const char *rest_tls_advice(const struct rest_attempt *attempt);

/* A string member; "" if there is none. `object` may be NULL. */
const char *rest_text(const json_t *object, const char *name);
/* A string member that has a whole number from 0 to `max`. */
[[nodiscard]] bool rest_number(const json_t *object, const char *name, uint64_t max,
                               uint64_t *number);

#endif
