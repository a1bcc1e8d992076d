#ifndef GAVEL_TESTS_UNIT_STORE_REDIS_MODEL_H
#define GAVEL_TESTS_UNIT_STORE_REDIS_MODEL_H

#include "scripts_kit.h"
#include "sim/rng.h"
#include "store/redis/connection/sentinel.h"

/*
 * A master, its replicas, its voters and one sidecar, in steps of 100 ms. The servers are a model
 * that makes up their replies. The sidecar runs the shipped code on those: sentinel.c, majority.c,
 * and replicas.lua on the kit's server.
 *
 * What the model assumes about Redis:
 *
 *  - A Sentinel sends a hello every 2 s, and pings each peer 1 s after that peer's last pong.
 *  - A cluster's master pings a random peer each second, and any peer whose last pong is older than
 *    half of the node timeout.
 *  - A replica reports each second, and the master drops it after 60 s of silence.
 *  - Messages take no time. Those to a frozen server wait in its sockets, and get the time at which
 *    it reads them.
 *  - A cut loses all messages between its two sides.
 *
 * The master, voter 0 and the sidecar share a machine. In a cluster, voter 0 is the master itself.
 */

constexpr int MODEL_STEP_MS = 100;
constexpr int MODEL_VOTERS_MAX = 7;
constexpr int MODEL_REPLICAS_MAX = 3;

/* What a voter knows about another one. */
struct model_peer {
    int64_t hello_ms, pong_ms;
    int64_t ping_ms; /* 0: none is unanswered */
    bool hello_unread, pong_unread;
};

struct model_voter {
    bool outside; /* a cut separates it from the master */
    bool frozen;
    int64_t phase_ms;
    struct model_peer peers[MODEL_VOTERS_MAX];
};

enum model_health {
    REPLICA_WELL,
    REPLICA_LAGS, /* it reports, but acknowledges no write in time */
    REPLICA_HANGS,
    REPLICA_GONE, /* it has closed its connection */
};

struct model_replica {
    bool outside;
    enum model_health health;
    bool attached, report_unread;
    int64_t phase_ms, reported_ms;
};

struct model {
    struct kit *kit;
    struct rng rng;
    int64_t now_ms;
    bool cluster;
    int64_t timeout_ms; /* down-after-milliseconds, or cluster-node-timeout */
    int voter_count, replica_count;
    struct model_voter voters[MODEL_VOTERS_MAX];
    struct model_replica replicas[MODEL_REPLICAS_MAX];
    bool cut, master_frozen, sidecar_frozen;

    /* The sidecar's memory. */
    int64_t polled_ms;
    struct redis_sentinels sentinels;
    struct redis_backing backing;
    struct redis_majority majority;
};

struct model_answer {
    bool counts; /* the master's YES does */
    bool waited; /* for replicas */
};

/* Starts all servers in good health. The caller has set the fields up to `replica_count`. */
void model_start(struct model *model);
void model_step(struct model *model);
/* `pongs_in_flight`: it has just pinged its peers, and their pongs arrive during the freeze. */
void model_freeze_voter(struct model *model, int index, bool pongs_in_flight);
/* It keeps its list of peers. A cluster's master also loses its replicas and its clients. */
void model_restart_first_voter(struct model *model);
/* Whether the master is in touch with the voter, or gets the replica's acknowledgements. */
bool model_voter_answers(const struct model *model, int index);
bool model_replica_acknowledges(const struct model *model, int index);
/* The sidecar sends a request, to which the master says YES. */
struct model_answer model_request(struct model *model, enum call_kind kind);

#endif
