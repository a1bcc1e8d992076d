#include "store/etcd/reply.h"

#include "base/conceal.h"
#include "base/memory.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int64_t REFUSED_PAUSE_NS = 2 * NS_PER_S;
constexpr int TOKEN_SIZE_MAX = 8192;
#define AUTHORIZATION "Authorization: "

/* Status codes of gRPC. The HTTP status for each differs between builds of etcd. */
enum {
    CODE_DEADLINE = 4,
    CODE_DENIED = 7,
    CODE_PRECONDITION = 9,
    CODE_UNAVAILABLE = 14,
    CODE_UNAUTHENTICATED = 16,
};

#define LEARNER "for learner"
#define NO_SPACE "space exceeded"
#define SET_LOGIN "; set a valid --store-user and GAVEL_STORE_PASSWORD"
#define OWN_CERTIFICATE                                                                            \
    "; the JSON gateway connects to etcd with the server's own certificate, which needs "          \
    "clientAuth and a CA in --trusted-ca-file"

static const struct {
    const char *words, *advice;
} causes[] = {
    {"CommonName", "; the JSON gateway refuses a client certificate with a CommonName: use one "
                   "without, and a password"},
    {NO_SPACE, "; etcd has the NOSPACE alarm: compact and defragment it, then disarm the alarm"},
    {"authentication failed", SET_LOGIN},
    {"tls: ", OWN_CERTIFICATE},
    {LEARNER, "; this member is a learner: list a voting member too"},
    {"no leader", "; this member has no quorum"},
    {"too many requests", "; etcd is overloaded"},
    {"too many operations",
     "; jobs and named locks need a --max-txn-ops of at least 128, the default"},
};

static json_int_t code_of(const struct rest_reply *reply) {
    return json_integer_value(json_object_get(reply->json, "code"));
}

static bool says(const struct rest_reply *reply, const char *words) {
    return strstr(rest_text(reply->json, "message"), words) != nullptr;
}

static uint64_t header_number(const json_t *json, const char *name) {
    uint64_t number;
    return rest_number(json_object_get(json, "header"), name, UINT64_MAX, &number) ? number : 0;
}

struct etcd_header etcd_reply_header(const json_t *json) {
    return (struct etcd_header){.cluster = header_number(json, "cluster_id"),
                                .member = header_number(json, "member_id"),
                                .term = header_number(json, "raft_term")};
}

bool etcd_reply_wants_login(const struct rest_reply *reply) {
    return code_of(reply) == CODE_UNAUTHENTICATED || says(reply, "user name is empty") ||
           says(reply, "revision in header is old") || says(reply, "revision of auth store is old");
}

bool etcd_reply_needs_no_login(const struct rest_reply *reply) {
    return code_of(reply) == CODE_PRECONDITION && !says(reply, LEARNER);
}

char *etcd_reply_authorization(const struct rest_reply *reply) {
    const char *token = rest_failed(reply) ? "" : rest_text(reply->json, "token");
    char *line = nullptr;
    if (token[0] != '\0' && strlen(token) <= TOKEN_SIZE_MAX && strpbrk(token, "\r\n") == nullptr &&
        asprintf(&line, AUTHORIZATION "%s", token) < 0) {
        abort(); /* out of memory */
    }
    return line;
}

static const char *advice(const struct rest_attempt *attempt, const struct etcd_login *login,
                          const struct rest_reply *reply) {
    if (rest_tls_advice(attempt)[0] != '\0') {
        return rest_tls_advice(attempt);
    }
    for (size_t i = 0; i < sizeof causes / sizeof causes[0]; i++) {
        if (strstr(attempt->http->body, causes[i].words) != nullptr) {
            return causes[i].advice;
        }
    }
    if (etcd_reply_wants_login(reply) && login->user[0] == '\0') {
        return SET_LOGIN;
    }
    if (code_of(reply) == CODE_DENIED) {
        return "; the user needs readwrite on the prefix ";
    }
    if (code_of(reply) == CODE_DEADLINE || says(reply, "timed out")) {
        return "; this member got no answer from a quorum in time";
    }
    /* With TLS 1.3 the gateway may see only that etcd has closed its connection. */
    if (code_of(reply) == CODE_UNAVAILABLE && strncmp(attempt->base, "https", 5) == 0 &&
        (says(reply, "closed") || says(reply, "is closing") || says(reply, "EOF") ||
         says(reply, "broken pipe") || says(reply, "reset by peer"))) {
        return OWN_CERTIFICATE;
    }
    bool strange = reply->status == 404 || (reply->status < 500 && code_of(reply) == 0);
    return strange && !reply->overloaded
               ? "; is this etcd 3.4 or later, with its JSON gateway (--enable-grpc-gateway)?"
               : "";
}

static void explain_status(const struct rest_attempt *attempt, const struct etcd_login *login,
                           const char *prefix, struct rest_reply *reply) {
    json_int_t code = code_of(reply);
    bool unable = code == CODE_UNAVAILABLE || code == CODE_DEADLINE || reply->status >= 500 ||
                  says(reply, LEARNER);
    reply->overloaded = reply->status == 429 && !says(reply, NO_SPACE);
    reply->refused = etcd_reply_wants_login(reply) || !unable;
    reply->wrong_server =
        !reply->overloaded && (!reply->refused || code == 0 || reply->status == 404);
    reply->pause_ns = reply->refused ? REFUSED_PAUSE_NS : 0;

    char *message = memory_text(rest_text(reply->json, "message"));
    conceal(message, login->password);
    if (login->authorization != nullptr) {
        conceal(message, login->authorization + strlen(AUTHORIZATION));
    }
    error_set(&reply->problem, "%s: HTTP %d%s%.120s%s%s", attempt->base, reply->status,
              message[0] != '\0' ? ": " : "", message, advice(attempt, login, reply),
              code == CODE_DENIED ? prefix : "");
    free(message);
}

void etcd_reply_explain(const struct rest_attempt *attempt, const struct etcd_login *login,
                        const char *prefix, struct rest_reply *reply) {
    const struct http_client_reply *http = attempt->http;
    if (http->error == nullptr) {
        explain_status(attempt, login, prefix, reply);
        return;
    }
    error_set(&reply->problem, "%s: %s%s%s", attempt->base, http->error, rest_tls_advice(attempt),
              http->not_http || http->dropped
                  ? "; with --listen-client-http-urls, the JSON gateway is on that port"
                  : "");
}
