#ifndef GAVEL_SIM_MAP_WORLD_H
#define GAVEL_SIM_MAP_WORLD_H

#include "members.h"
#include "net/backoff.h"

/*
 * One cell of the map. Each replica runs the shipped election and members, and has an application
 * that polls. Unlike in world.h, all clocks are right, and nothing fails but the cell's fault. A
 * link behaves like TCP through a relay: it may hold messages, but only a reset loses them.
 */

constexpr int64_t MAP_TTL_NS = 10 * NS_PER_S;
constexpr int64_t MAP_MARGIN_NS = 2 * NS_PER_S;
constexpr int64_t MAP_VALID_NS = 2 * NS_PER_S;
/* After which a sidecar gives up a connection to PostgreSQL. */
constexpr int64_t MAP_SILENCE_NS = MAP_TTL_NS;
constexpr int64_t MAP_SLOW_NS = 60 * NS_PER_S;
constexpr int64_t MAP_BEFORE_EXPIRY_NS = NS_PER_S / 4;
constexpr int MAP_REPLICAS_MAX = 3;
constexpr int MAP_PACKETS_MAX = 32;

enum map_effect {
    MAP_HELD,           /* messages wait until the fault is over */
    MAP_REFUSED,        /* connections are reset, and new ones refused */
    MAP_SIDECAR_FROZEN, /* its application can use up its last yes */
    MAP_POD_FROZEN,
    MAP_RESETS,       /* new connections work at once */
    MAP_COMMITS_HANG, /* PostgreSQL still answers reads */
    MAP_SLOW,         /* each round trip takes the cell's length, for MAP_SLOW_NS */
};

/* What happens to the leader before the fault begins. */
enum map_prelude {
    PRELUDE_NONE,
    PRELUDE_KILLED, /* the fault begins MAP_BEFORE_EXPIRY_NS before its key expires */
    PRELUDE_RESIGNS,
    PRELUDE_APP_DIES,
};

struct map_fault {
    const char *name;
    enum map_prelude prelude;
    enum map_effect effect;
    int resets;
    bool of_store;          /* it hits all replicas, not only the leader */
    bool new_server;        /* it ends with a restart or a failover, which keeps the data */
    bool leader_dies;       /* its sidecar is killed just before the end */
    int64_t leader_late_ns; /* the leader reaches that server so much later than the others */
    const char *situation;  /* the only one in which it is played; NULL: all that fit */
};

struct map_situation {
    const char *name;
    int healthy, dead; /* standbys whose application asks, and whose application never started */
    bool work;         /* the leader has announced work that outlasts the cell */
    bool replicated;   /* the server is not standalone */
    int64_t ask_timeout_ns;
};

struct map_cell {
    bool postgres; /* otherwise Redis */
    const struct map_fault *fault;
    const struct map_situation *situation;
    int64_t age_ns;    /* of the lease when the fault begins */
    int64_t length_ns; /* of the fault, between two resets, or of a slow round trip */
};

struct map_result {
    int64_t gap_ns; /* in which no application had a yes that it could use */
    bool moved;     /* a standby's application has got a yes */
    bool overlap;   /* two applications had one at the same time */
};

enum map_packet_type {
    PACKET_OPEN,
    PACKET_CLOSE,
    PACKET_LOCK,  /* a request of the election, or its reply */
    PACKET_BATCH, /* the same for the members */
    PACKET_WAKE,
};

struct map_packet {
    enum map_packet_type type;
    int64_t at_ns;
    unsigned connection;
    uint64_t number; /* of the operation or batch */
    int stage;       /* of a reply of PostgreSQL ... */
    bool holds;      /* ... and whether the session had the lock afterwards */
    bool clean;      /* WAKE */
    union {
        struct lock_request request;
        struct store_reply reply;
    } body;
};

/* One direction of a link. */
struct map_pipe {
    struct map_packet packets[MAP_PACKETS_MAX];
    size_t first, count;
};

/* An operation or a batch that waits for its reply. */
struct map_call {
    uint64_t number; /* 0: there is none */
    bool sent;
    int64_t timeout_at_ns;
};

enum map_backend { BACKEND_LEASE, BACKEND_ROW, BACKEND_RECORDS, BACKEND_COUNT };

/* A sidecar's store, its link, and the server's end of it. */
struct map_link {
    struct map_pipe up, down;
    int64_t latency_ns, held_until_ns, refused_until_ns;

    unsigned connection; /* 0: none */
    bool open;           /* the server has accepted it */
    int64_t connect_ns;  /* when the next one is opened; NEVER_NS: there is one */
    struct backoff backoff;
    struct map_call op, batch;
    struct lock_request request;
    struct instant sent, wrote;
    struct lock_row replaced;
    struct sim_seat seat;

    unsigned session; /* the connection that the server knows; 0: none */
    int64_t heard_ns; /* its last message */
    int64_t idle_since_ns;
    /* The message whose commit hangs until its `at_ns`, if its `connection` is not 0. */
    struct map_packet hung[BACKEND_COUNT];
    int64_t hung_since_ns; /* on the lease connection */
};

struct map_replica {
    struct map_world *world;
    int index;
    char identity[IDENTITY_MAX + 1];
    struct rng rng;
    struct election_config config;
    struct election election;
    struct handouts handouts;
    bool advised;
    struct group group;
    struct store_batch batch;
    struct map_link link;
    int64_t frozen_until_ns;
    int64_t ask_ns; /* when the application asks next; NEVER_NS: it never started */
    int64_t yes_until_ns;
};

struct map_world {
    const struct map_cell *cell;
    bool trace;
    struct rng rng;
    struct instant now;
    struct map_replica replicas[MAP_REPLICAS_MAX]; /* the first one leads */
    int replica_count;                             /* that have started */

    struct model_store store;
    struct cells records;
    struct kept *kept;
    int64_t commits_hang_until_ns;
    unsigned numbers; /* of connections, calls and revisions */

    int64_t work_since_ns, work_until_ns; /* the latest time that yeses cover without a gap */
    struct map_result result;
};

static inline bool map_hangs(const struct map_link *link, enum map_backend backend) {
    return link->hung[backend].connection != 0;
}

/* map_play.c */
struct map_result map_play(const struct map_cell *cell, const struct schedule *schedule);
/* Steps the election. Fills in the time, the handouts, the advice and the random bytes. */
void map_step(struct map_replica *replica, struct election_event *event);

/* map_link.c */
void map_link_start(struct map_replica *replica);
void map_link_request(struct map_replica *replica, const struct store_request *request);
void map_link_batch(struct map_replica *replica);
/* Ends the connection at both ends, and drops what is on its way. */
void map_link_reset(struct map_replica *replica);
/* When the link has something to do. map_link_step() does it. */
int64_t map_link_due_ns(const struct map_replica *replica);
void map_link_step(struct map_replica *replica);
/* Sends a packet in one of the replica's pipes. The caller fills in the rest of it. */
struct map_packet *map_send(struct map_replica *replica, struct map_pipe *pipe,
                            enum map_packet_type type, unsigned connection);

/* map_server.c */
void map_server_receive(struct map_replica *replica, const struct map_packet *packet);
/* When the server ends the replica's idle session, or one of its commits. map_server_step() does
 * that. */
int64_t map_server_due_ns(const struct map_replica *replica);
void map_server_step(struct map_replica *replica);
/* Ends the replica's session, if it has one, without a message. */
void map_server_hang_up(struct map_replica *replica);

#endif
