#ifndef GAVEL_STORE_REDLOCK_ELECTION_QUORUM_H
#define GAVEL_STORE_REDLOCK_ELECTION_QUORUM_H

#include "election/reply.h"

#include <stddef.h>

/*
 * One grant on N independent servers: which nodes count, and until when. Pure functions on the
 * caller's memory. Times in nanoseconds are BOOTTIME.
 *
 * A node counts at once if its own stamp or a clean mark proves how its last lease ended. Any other
 * node may have forgotten a lease that is still trusted, so it only counts after a YES sent W after
 * its grant arrived. This closes the known hole in Redlock, where one node restarts empty.
 * https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/
 * https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html
 *
 * The lease counts from the send time, so a delay before a grant is harmless, as Sanfilippo replied
 * to that article. Unlike in the published algorithm, each grant has a token. Tests and the model
 * show that it can fall if the write-back below is left out.
 *
 * - A server under two names has one vote. Servers that hide their identity get an id in the
 *   record.
 * - A candidate leads while a majority of the configured nodes count. Its deadline is the
 *   majority-th latest of theirs. Its token is the largest of that majority, and is written back to
 *   a majority before it leads.
 * - A grant ends at once only if so many nodes say no that no majority is left. After a failed
 *   round, every node that granted the lock, or may have, is released.
 * - While the lock is being acquired, a node gets only one request that can create the key.
 *
 * A leader restores a missing key under the same nonce, even if an earlier such request may still
 * arrive, or it would lose the node for good. So a late restore can bring back a key that was lost.
 * A node is therefore "in doubt" for the rest of a grant once an acquire or a restore has got no
 * reply. It gets no clean mark (may_mark() in round.c), and keeps counting only while each YES
 * arrives within the lease of the last one (quorum_renewed()).
 *
 * That is not enough if the node loses the lease again and again, as through flushes or evictions.
 * Two replicas that both wait for it can then take turns at it without noticing. tests/search finds
 * two leaders with five flushes and two stuck restores. To rule that out, a node in doubt could
 * never count again, and a leader would lose its nodes one by one.
 */

#ifndef QUORUM_NODES_MAX /* tests/search needs only three */
#define QUORUM_NODES_MAX 15
#endif

/* One node's view of a grant. */
struct quorum_node {
    bool held;            /* its last definite reply was YES */
    bool refused;         /* its last definite reply was NO */
    bool missing;         /* ... because the key was gone, so it can be restored */
    bool in_doubt;        /* no reply to an acquire, which may create the key at any later time */
    bool raise_lost;      /* no reply to a raise: the new token may turn up at any time */
    bool proved;          /* the lease before is proved over, so the node counts at once */
    int64_t granted_ns;   /* arrival of the YES that granted it */
    struct instant sent;  /* when the newest confirmed request was sent */
    uint64_t token;       /* of its lease */
    bool prior_clean;     /* the lease before has its clean mark; for the log */
    bool prior_expired;   /* the lease before was not released; for the log, like ... */
    uint64_t prior_token; /* ... its token; 0: unknown */
    enum prior_doubt doubt;
    char server[SERVER_ID_MAX];
};

struct quorum {
    size_t count;        /* configured nodes, the base of every majority */
    int64_t good_for_ns; /* ttl - margin */
    unsigned char nonce[NONCE_BYTES];
    bool live;                    /* being acquired or held; late grants are released otherwise */
    bool counted;                 /* it may have led, so from now on only nodes that count matter */
    uint64_t token;               /* of the grant, on a majority; 0: none yet */
    int64_t first_yes_ns;         /* when the candidate first saw a YES; 0: not yet */
    struct instant reported_sent; /* in the last YES that the candidate saw */
    struct quorum_node nodes[QUORUM_NODES_MAX];
};

/* Selects nodes that hold the grant. */
struct quorum_rule {
    bool counting;   /* only nodes that count ... */
    int64_t wait_ns; /* ... given this W */
    int64_t open_ns; /* lease runs beyond this time */
    int64_t sent_ns; /* newest confirmed request was sent at or after this time */
    uint64_t token;  /* minimum token */
};

void quorum_init(struct quorum *quorum, size_t count, int64_t good_for_ns,
                 const unsigned char *nonce);

/* More than half of the configured nodes, reachable or not. */
size_t quorum_majority(const struct quorum *quorum);

/* A YES to an acquire. `doubt` is DOUBT_NONE if the lease before is proved over. If the node held
 * this grant already, only the time changes. */
void quorum_granted(struct quorum *quorum, size_t node, const struct store_reply *reply,
                    enum prior_doubt doubt, struct instant arrived);
/* A YES to a renewal. It is a new grant that proves nothing if the server restarted, had refused
 * before, or replies after its lease may have expired. */
void quorum_renewed(struct quorum *quorum, size_t node, const struct store_reply *reply,
                    struct instant arrived);
/* A definite NO. */
void quorum_refused(struct quorum *quorum, size_t node, bool missing);

[[nodiscard]] bool quorum_counts(const struct quorum_node *node, int64_t wait_ns);

/* The number of servers that hold the grant under the rule. Several names of one server share one
 * vote, and so do all servers without an identity. */
size_t quorum_votes(const struct quorum *quorum, const struct quorum_rule *rule);

/* The majority-th latest send time, from which the grant's lease counts. False: no majority. */
[[nodiscard]] bool quorum_sent(const struct quorum *quorum, const struct quorum_rule *rule,
                               struct instant *sent);

/* Whether so many nodes refused that no majority is left. */
[[nodiscard]] bool quorum_is_over(const struct quorum *quorum);

/* The greatest token of the nodes under the rule; 0: none. */
uint64_t quorum_token(const struct quorum *quorum, const struct quorum_rule *rule);

/* When a majority will count. NEVER_NS: no majority holds the grant. */
int64_t quorum_counts_from(const struct quorum *quorum, int64_t wait_ns);

/* The first doubt of a node that holds the grant but does not count yet; DOUBT_NONE: none. */
enum prior_doubt quorum_doubt(const struct quorum *quorum);

/* Sets `prior` and `prior_token` of a YES. `counting`: a majority counts. */
void quorum_set_prior(const struct quorum *quorum, bool counting, struct store_reply *reply);

#endif
