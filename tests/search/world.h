#ifndef GAVEL_SEARCH_WORLD_H
#define GAVEL_SEARCH_WORLD_H

#include "model_cas.h"
#include "model_seat.h"
#include "scope.h"
#include "store/redlock/election/round.h"

/*
 * One state of the search: replicas that run the shipped core, the models of their servers, and the
 * requests between them. It is plain data. An adversary changes it by moves.
 *
 * Time passes only in the move that is a tick. A replica does something only when the adversary
 * wakes it, so pauses and partitions cost nothing. Its requests are answered within the same move,
 * unless the adversary pays for another fate.
 */

constexpr int REPLICAS_MAX = 3;
constexpr int NODES_MAX = 3;
constexpr int LINKS_MAX = 3;
constexpr int STUCK_MAX = 3; /* for each replica */
constexpr int BACKUPS_MAX = 3;
constexpr int MOVES_MAX = 128;

constexpr int64_t TTL_NS = 10 * NS_PER_S; /* the defaults */
constexpr int64_t MARGIN_NS = 2 * NS_PER_S;
/* On every clock, at the start and after each fold. */
constexpr int64_t START_NS = 100000 * NS_PER_S;
/* Far above these clocks, see world_token_floor(). */
constexpr uint64_t FIRST_TOKEN = 1000000000000;
constexpr int TOKEN_STEP = 1000;
/* In a folded world, where new nonces and numbers start above that. */
constexpr int NAMES_MAX = 100;

struct cas_request {
    bool write;
    struct cas_record record, expected;
};

struct request {
    int node;
    union {
        struct lock_request lock;
        struct cas_request cas;
    };
};

struct lock_answer {
    struct store_reply reply;
    bool holds; /* PostgreSQL: the session has the lock afterwards */
    bool reset; /* ... or is gone, so there is no reply */
};

struct cas_answer {
    bool written;
    struct cas_record record;
};

enum link_state { LINK_IDLE, LINK_REQUEST, LINK_REPLY };

/* A connection with at most one request in flight. */
struct link {
    enum link_state state;
    bool slow; /* otherwise it is idle again at the end of the move */
    struct instant sent;
    struct request request;
    union {
        struct lock_answer lock;
        struct cas_answer cas;
    } answer;
};

/* An attached application. */
struct app {
    uint64_t token;   /* under which it works ... */
    int64_t until_ns; /* ... until this true time */
    uint64_t revoked; /* the token for which it owes a `done`; 0: none */
    uint64_t done;    /* the token in a `done` that the sidecar has not read yet; 0: none */
};

/* What a sidecar's PostgreSQL store knows. */
struct postgres_client {
    struct sim_seat seat;
    struct lock_request op; /* OP_NONE: idle */
    struct instant sent, wrote;
    struct lock_row replaced;
};

struct replica {
    struct instant now;
    int route[LINKS_MAX]; /* the node at the end of each link */
    struct app app;
    int stuck_count;
    struct request stuck[STUCK_MAX];

    /* The process, which a crash replaces. */
    struct election election;
    struct handouts handouts;
    struct link links[LINKS_MAX];
    union { /* last, because only the store's own part is copied */
        struct round round;
        struct postgres_client postgres;
        struct cas_lease cas;
    } client;
};

/* An older copy of one server's data, such as a replica that lags. */
struct backup {
    enum fault use; /* the fault that will bring it back */
    int node;
    struct lock_key key;
    struct lock_record record;
    struct cas_record cas;
};

/* What the checks remember of the latest leader. */
struct last_leader {
    int who;
    uint64_t token;
    int64_t until_ns; /* true time at which its last yes expires */
};

struct world {
    int64_t now_ns;       /* true time */
    uint64_t spent;       /* the faults so far, see scope.shift */
    uint64_t last_number; /* of servers, sessions, revisions and so on, which are only compared */
    uint64_t last_token;
    struct last_leader leader;
    const char *violation; /* NULL: none */
    uint64_t digest;       /* of all requests and replies, to compare two worlds */

    struct model_store nodes[NODES_MAX];
    struct cas_record record;     /* etcd and Kubernetes */
    struct cas_record late_event; /* ... of a watch, if `watcher` is not negative */
    int watcher;
    unsigned sessions[REPLICAS_MAX]; /* PostgreSQL: each replica's, while the server has it */
    int64_t activity;                /* ... and that of the session that wrote the row */
    unsigned last_nonce;
    int backup_count;
    struct backup backups[BACKUPS_MAX]; /* the oldest first */

    struct replica replicas[REPLICAS_MAX]; /* last, like their `client` */
};

/* `at` is a link, a node or a stuck request. */
typedef void move_function(struct world *world, int who, int at);

struct move {
    move_function *play;
    enum fault fault;
    int who, at;
};

struct moves {
    const struct world *world;
    int count;
    struct move list[MOVES_MAX];
};

struct fold;

/* A kind of store: its servers, and what a sidecar does between the core and the network. */
struct store_model {
    const char *name;
    uint32_t faults; /* that it can play */
    int nodes, links;
    size_t client_size;
    bool session_lock, takes_once; /* as in struct store_type */
    bool may_be_standalone;

    void (*start_servers)(struct world *world);
    void (*start_client)(struct world *world, int who);
    void (*submit)(struct world *world, int who, const struct store_request *request);
    /* The link's reply has arrived, or is `lost`. The link itself is idle again. */
    void (*replied)(struct world *world, int who, int at, const struct link *link, bool lost);
    /* Executes the link's request, and sets its answer. Returns the answer in words. */
    const char *(*execute)(struct world *world, struct link *link);
    /* At the end of a move: what the client does without a reply. False: nothing. May be NULL. */
    bool (*go_on)(struct world *world, int who);
    void (*offer_moves)(struct moves *moves);

    const char *(*request_name)(const struct request *request);
    const unsigned char *(*request_nonce)(const struct request *request); /* may be NULL */
    bool (*may_stick)(const struct request *request);
    bool (*creates_lock)(const struct request *request);

    void (*fold_servers)(struct fold *fold, struct world *world);
    void (*fold_client)(struct fold *fold, struct replica *replica);
    void (*fold_request)(struct fold *fold, struct request *request);
    /* Also what the client still reads of the request. */
    void (*fold_answer)(struct fold *fold, struct link *link);
    /* Nonces that only matter while something else has them. May be NULL. */
    void (*fold_ended)(struct fold *fold, struct replica *replica);
    /* Whether a stuck request may still change anything, by what the fold has seen. */
    bool (*may_act)(const struct fold *fold, const struct request *request);
};

extern const struct store_model redis_model, redlock_model, postgres_model, etcd_model,
    kubernetes_model;

/* Every store can play these. */
#define COMMON_FAULTS                                                                              \
    (FAULT_BIT(FAULT_DELAY) | FAULT_BIT(FAULT_LOSE) | FAULT_BIT(FAULT_STICK) |                     \
     FAULT_BIT(FAULT_TWICE) | FAULT_BIT(FAULT_RESIGN) | FAULT_BIT(FAULT_CRASH) |                   \
     FAULT_BIT(FAULT_APP) | FAULT_BIT(FAULT_VM) | FAULT_BIT(FAULT_DRIFT) |                         \
     FAULT_BIT(FAULT_FREEZE) | FAULT_BIT(FAULT_FLUSH) | FAULT_BIT(FAULT_DELETE) |                  \
     FAULT_BIT(FAULT_ROLLBACK) | FAULT_BIT(FAULT_ATTEMPT) | FAULT_BIT(FAULT_LOOK) |                \
     FAULT_BIT(FAULT_YES) | FAULT_BIT(FAULT_TICK))

/* --- For the search --------------------------------------------------------------------------- */

void world_start(struct world *world);
void world_copy(struct world *to, const struct world *from);
void world_moves(const struct world *world, struct moves *moves);

/* Makes the move with the current choices (choices.h), and checks the promises. */
void world_play(struct world *world, const struct move *move);

/* --- For the moves ---------------------------------------------------------------------------- */

/* How many more faults of this kind the adversary can pay for. */
static inline int world_budget(const struct world *world, enum fault fault) {
    if (fault == FREE || scope.budget[fault] == UNLIMITED) {
        return UNLIMITED;
    }
    if (scope.budget[fault] == 0) {
        return 0;
    }
    return scope.budget[fault] - (int)(world->spent >> scope.shift[fault] & UNLIMITED);
}

static inline bool world_can_pay(const struct world *world, enum fault fault) {
    return world_budget(world, fault) > 0;
}

void world_pay(struct world *world, enum fault fault);

/* Adds the move if its fault is within the budget. */
void offer(struct moves *moves, enum fault fault, move_function *play, int who, int at);

static inline bool link_has_faults(int at) {
    return at == 0 || !scope.one_link;
}

/* A number that nothing in the world has yet. */
static inline unsigned world_new_number(struct world *world) {
    return (unsigned)++world->last_number;
}

/* Stands in for the clock in a new token, which must advance although time stands still. */
uint64_t world_token_floor(struct world *world);

static inline void world_digest(struct world *world, uint64_t value) {
    world->digest = world->digest * 1000003 + value;
}

/* A tick is 2 ms longer than its share, so that a ttl is over after exactly scope.grid. */
static inline int64_t tick_ns(void) {
    return (TTL_NS / scope.grid / NS_PER_MS + 2) * NS_PER_MS;
}

static inline int64_t margin_ns(void) {
    return scope.overtime ? tick_ns() : MARGIN_NS;
}

#endif
