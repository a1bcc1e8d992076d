#ifndef GAVEL_ELECTION_REQUEST_H
#define GAVEL_ELECTION_REQUEST_H

#include "election/reply.h"

#include <stddef.h>

/* The requests that an election sends to its store. */

/* What a store can be asked to do. */
enum store_op {
    OP_NONE,
    OP_ACQUIRE, /* take the lock if it is free, or only read who holds it */
    OP_RENEW,
    OP_RELEASE,
    OP_RECORDS, /* a batch of small records, see store/records.h */
    OP_LOCKS,   /* a step in the table of named locks, see store/lock_step.h */
};
constexpr int OP_COUNT = OP_LOCKS + 1;

static inline const char *store_op_name(enum store_op op) {
    static const char *const names[OP_COUNT] = {"none",    "acquire", "renew",
                                                "release", "records", "locks"};
    return names[op];
}

struct store_event;

/* One request for a lock. The candidate decides on it, and it travels unchanged. Plain data. */
struct store_request {
    enum store_op op;
    size_t election;     /* index into store_setup.elections */
    int64_t timeout_ns;  /* how long a reply is useful */
    int64_t patience_ns; /* after this time without a reply, the connection may be dead; 0: never */
    void (*done)(void *context, const struct store_event *event); /* gets the reply */
    void *context;

    unsigned char nonce[NONCE_BYTES]; /* of the grant */
    uint64_t seen_token; /* acquire, renew with raise_token: the new token must be greater */
    int64_t wait_ns;     /* acquire, renew: W, how long an older lease may still be trusted. Unless
                          * the last lease ended cleanly, the end recorded with a new grant (or when
                          * a renewal has to recreate the record) is not before now + W */
    bool take;           /* acquire: false only reads the current state */
    bool retry;          /* acquire without `take`: if the lock is free, one with it follows */
    bool watch;          /* acquire: report the holder's activity */
    bool touch;          /* renew: also write to the row, see shortcuts_extend_lease() */
    bool raise_token;    /* renew: issue a new token */
    bool clean;          /* release: write the clean mark if the record still has `token` */
    bool late; /* release: the lease is over, so the mark also needs the lock, see shortcuts.c */
    uint64_t token; /* release: the grant's token. Redlock nodes also use it for acquire (the
                     * token of the lease being recreated) and renew (the minimum). 0: none */
    /* Release, renew: the server that last confirmed the grant (reply.server). Another server
     * writes no mark, because its record may be older than grants made in between. */
    char server[SERVER_ID_MAX];
};

#endif
