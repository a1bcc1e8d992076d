#ifndef GAVEL_STORE_REDLOCK_ELECTION_ROUND_H
#define GAVEL_STORE_REDLOCK_ELECTION_ROUND_H

#include "election/election.h"
#include "election/proof.h"
#include "store/redlock/election/quorum.h"

/*
 * Runs one election on N servers: turns each operation of the candidate into requests to the nodes,
 * and their replies into a single one. It does no I/O. The caller (the Redlock store or the
 * simulator) sends what round_next() returns and passes the replies to round_on_reply(). Each node
 * has at most one request in flight. round.c describes the operations.
 */
struct round_config {
    size_t node_count;
    int64_t ttl_ns;
    int64_t margin_ns;
};

/* How the node list in a node's record differs from ours. It only counts for a lease or a record
 * that has not expired. LISTS_EXPIRED is still worth a warning for W, because that list's leader
 * may hold other nodes. */
enum round_list_diff { LISTS_SAME, LISTS_ONE_APART, LISTS_FURTHER_APART, LISTS_EXPIRED };

/* A release that a node still needs, in the background. */
struct round_release {
    bool due;
    bool clean;
    unsigned char nonce[NONCE_BYTES];
    uint64_t token;
    char server[SERVER_ID_MAX];
};

/* The last release that a node published since the operation began. */
struct round_notice {
    bool received;
    bool clean;
    unsigned char nonce[NONCE_BYTES];
};

struct round_node {
    struct proof proof;
    struct store_request pending; /* request in flight; OP_NONE: idle */
    unsigned pending_serial;      /* the operation it belongs to; 0: background */
    bool due;                     /* needs a request for the current operation */
    bool finished;                /* no more replies expected for the current operation */
    bool failed;                  /* its last request for the current operation was unsure */
    bool restore;                 /* its key is missing and has to be restored */
    struct round_release release; /* in the background */
    bool replied;                 /* `reply` is definite and for the current operation */
    struct store_reply reply;
    uint64_t holder_token; /* of round.last_holder on this node; 0: none */
};

struct round {
    struct round_config config;
    struct quorum grants[2]; /* the one we hold, and the one being acquired */
    size_t held_grant;       /* index of the one we hold */
    unsigned char ended[ENDED_NONCES][NONCE_BYTES];
    bool unreported[ENDED_NONCES]; /* ended before the candidate saw a YES */
    unsigned ended_count;
    struct round_node nodes[QUORUM_NODES_MAX];
    struct round_notice notices[QUORUM_NODES_MAX];
    char last_holder[IDENTITY_MAX + 1]; /* that was seen with a majority; for the log */
    unsigned char last_nonce[NONCE_BYTES];
    int64_t list_warning_until_ns; /* our grant has replaced the record that this is about */
    unsigned collisions;           /* consecutive acquires in which candidates split the nodes */

    /* The current operation. round_start() sets all of these. */
    struct store_request request; /* OP_NONE: there is none */
    unsigned serial;
    int64_t started_ns, deadline_ns;
    int64_t soft_deadline_ns; /* from here on, a majority of replies is enough */
    int64_t object_by_ns;     /* a majority agrees; the others may object until then */
    int64_t give_up_ns;       /* rivals hold nodes; stop waiting for silent ones then */
    int64_t ask_refused_ns;   /* when to ask the nodes that refused again; 0: never */
    int64_t ask_failed_ns;    /* when to ask the nodes that failed again */
    int64_t round_trip_ns;    /* until a majority had replied; 0: not yet */
    int64_t written_from_ns;  /* second phase: only requests sent since then count */
    unsigned retries;
    int64_t wait_ns; /* W, as known so far */
    int64_t longest_ttl_ns;
    bool writing_back;  /* second phase */
    bool list_conflict; /* there is a lease under a node list too different from ours */
    bool one_server;    /* a majority of nodes agreed, but they are too few servers */
    uint32_t warnings;

    bool done; /* `reply` is ready for round_poll_reply() */
    struct store_reply reply;
    size_t failed_node; /* UNSURE: the node whose error explains it best; node_count: none */
};

void round_init(struct round *round, const struct round_config *config);

/* Starts an operation. The previous one must be complete. */
void round_start(struct round *round, const struct store_request *request, int64_t now_ns);

/* Sets the next request to send now, and the node to send it to. Returns false if there is none. To
 * a node, `token` is the minimum (acquire, renew) or the node's own (release). */
[[nodiscard]] bool round_next(struct round *round, int64_t now_ns, size_t *node,
                              struct store_request *request);

/* The reply to the node's pending request. Call it exactly once per request. */
void round_on_reply(struct round *round, size_t node, const struct store_reply *reply,
                    enum round_list_diff lists, struct instant now);

/*
 * A node has published the release of `nonce`; `clean` tells whether it wrote the clean mark. If a
 * rival held the node, round_next() asks it again. Returns true once a majority has published this
 * release since the operation began, and sets `clean` if all of them wrote the mark. Trying earlier
 * would fail. Our own releases are ignored.
 */
[[nodiscard]] bool round_on_release(struct round *round, size_t node, const unsigned char *nonce,
                                    bool *clean);

void round_tick(struct round *round, int64_t now_ns);
/* When to call round_tick(). NEVER_NS: only replies matter. */
int64_t round_wake_ns(const struct round *round, int64_t now_ns);

/* Returns the reply to the operation, once. */
[[nodiscard]] bool round_poll_reply(struct round *round, struct store_reply *reply);

/* Whether the node gave a definite reply to the last operation. */
[[nodiscard]] bool round_node_replied(const struct round *round, size_t node);

#endif
