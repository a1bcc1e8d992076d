#ifndef GAVEL_STORE_STATUS_H
#define GAVEL_STORE_STATUS_H

#include "base/counters.h"
#include "base/error.h"
#include "base/log.h"

/* How a store is doing, for metrics, `gavel status` and the log. */

constexpr int STORE_RISK_SIZE = 256;

/* The store's caller owns this and zeroes it at the start. The store updates it through the
 * functions below. */
struct store_status {
    bool up;                       /* it answers; a refusal alone does not set this */
    uint64_t reconnects;           /* connections after the first one */
    uint64_t clock_steps;          /* steps of the store's clock relative to ours */
    char version[48];              /* of the server, e.g. "redis 7.0.15"; empty if unknown */
    char nodes[2048];              /* with several servers, one line about each; else empty */
    char problem[ERROR_TEXT_SIZE]; /* the last one, readable, without secrets; empty if none */
    /* Why the defaults leave two leaders possible in a failover, and the cure; else empty. */
    char risk[STORE_RISK_SIZE];
    char refusal[ERROR_TEXT_SIZE]; /* holds a store_event.why_no_lease that is not a constant */
    struct node_counters node_counts;

    size_t problem_about; /* private, like the rest */
    bool connected_before;
    struct log_limit connected_limit, lost_limit, failed_limit, listening_limit;
};

/* A reply or a problem is about one election, given by its index, or about one of these. */
constexpr size_t STORE_ABOUT_ALL = SIZE_MAX;
constexpr size_t STORE_ABOUT_RECORDS = SIZE_MAX - 1;

/* A request has worked. Clears the problem, unless it is about something else. */
void store_status_ok(struct store_status *status, size_t about);
/* A request has failed. `up`: the server answers, but has refused it. */
void store_status_problem(struct store_status *status, size_t about, bool up, const char *text);
/* One of the two, depending on the reply. A value that gavel did not write is a problem too. */
struct store_event;
void store_status_reply(struct store_status *status, size_t about, const struct store_event *event);

constexpr int STORE_CONNECTED_FIELDS_MAX = 3;
/* Counts and logs a new connection. `fields` say where it leads. `version` may be empty. */
void store_status_connected(struct store_status *status, const char *version,
                            const struct log_field *fields, size_t count);
/* The next connection is the first one to a further server, and so no reconnect. */
void store_status_new_server(struct store_status *status);
/* These log the problem, and mark the store as down. */
void store_status_connect_failed(struct store_status *status, const char *why);
void store_status_connection_lost(struct store_status *status, const char *why);
/* Logs that releases are not announced, so followers poll. `election` is NULL for all of them. */
void store_status_not_listening(struct store_status *status, enum log_level level,
                                const char *election, const char *why);

#endif
