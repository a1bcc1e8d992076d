#ifndef GAVEL_SIM_NODES_WORLD_H
#define GAVEL_SIM_NODES_WORLD_H

#include "base/minmax.h"
#include "clocks.h"
#include "jobs/jobs.h"
#include "locks/session.h"
#include "rng.h"
#include "store/redis/connection/protocol.h"
#include "store/redlock/locks/replication.h"

/* Sidecars on the nodes of Redlock, in virtual time. Times are true times unless they name a clock.
 */
constexpr int64_t WALL_NS = INT64_C(1800000000) * NS_PER_S;
constexpr int NODES_MAX = 5;
constexpr int HOSTS_MAX = 8;
constexpr int NAMES_MAX = 3;
constexpr int TIMERS_MAX = 3; /* of a sidecar's jobs */

enum link_state { LINK_UP, LINK_REFUSES, LINK_DROPS, LINK_DROPS_REPLIES, LINK_RESETS };

/* From a host to a node. */
struct link {
    enum link_state state;
    int64_t extra_ns, back_ns;      /* that a request and its reply take */
    int64_t arrival_ns, replied_ns; /* of the last request, which the next doesn't overtake */
};

struct node {
    int64_t ahead_ns; /* of its clock */
    int64_t down_ns, frozen_ns;
    bool hidden;
};

struct host {
    char name[2];
    struct sim_clock boot, wall;
    struct session_config config;
    struct link links[NODES_MAX];
    int first_node, node_count; /* its list */
    int64_t paused_ns;
    bool impaired; /* by a lasting fault, so its own calls may wait or fail */

    unsigned life; /* counts its sidecars */
    struct redlock_node_list list;
    char all_names[2 * NODES_MAX + 1];
    struct fanout fanout;

    /* nodes_locks.c */
    struct replication replication;
    struct session session;
    struct lock_step step;

    /* nodes_jobs.c */
    struct jobs *jobs;
    struct timer *timers[TIMERS_MAX];
    int timer_count;

    const char *outcome; /* of its last call, for stories */
};

/* What the sidecars are used for. */
struct workload {
    void (*reset)(void);
    void (*plan)(void); /* random calls, until world.end_ns */
    void (*start)(struct host *host);
    void (*stop)(struct host *host);
    /* Does what is due, and returns the BOOTTIME of the next time. May be NULL. */
    int64_t (*run)(struct host *host);
    bool (*is_over)(void);
    /* For stories. Returns false if the verb is unknown. */
    bool (*act)(struct host *host, const char *verb, const char *argument);
};
extern const struct workload locks_workload, records_workload, jobs_workload;

enum weather {
    WEATHER_CALM,
    WEATHER_RACE,     /* all call at once, and a minority may be down */
    WEATHER_MINORITY, /* a minority fails in any way, which nobody may notice */
    WEATHER_BLACKOUT, /* any number of nodes lose data, but sidecars and network are well */
    WEATHER_LASTING,  /* one fault goes on, and all else is well */
    WEATHER_STORM,    /* anything fails and any clock is wrong, but no data is lost */
    WEATHER_AMNESIA,  /* anything fails, and data is lost; one node's clock may be ahead */
    WEATHER_STORY,
};

enum lasting {
    LASTING_NONE,
    LASTING_DOWN,   /* a minority is down */
    LASTING_FULL,   /* a minority refuses writes, and another node may restart */
    LASTING_SLOW,   /* a minority is far away */
    LASTING_CUT,    /* the link between two zones fails, each with a node and a sidecar */
    LASTING_RESETS, /* one sidecar's connections are reset again and again */
};

struct world {
    struct rng rng;
    bool trace;
    char violation[200];
    int64_t now_ns, end_ns;
    const struct workload *workload;
    enum weather weather;
    enum lasting lasting;
    int64_t settled_ns; /* from then on, the lasting fault ... */
    int64_t delay_ns;   /* ... may delay a call by this much */
    int64_t way_ns;     /* to a node, at most */
    int mishaps;        /* of a thousand requests are lost, late or repeated */
    bool has_lost;      /* some node has lost data */
    int node_count, host_count;
    struct node nodes[NODES_MAX];
    struct host hosts[HOSTS_MAX];
    unsigned long scripts, successes;
};
extern struct world world;

struct event {
    int64_t at_ns;
    uint64_t order;
    void (*call)(const struct event *event);
    struct host *host; /* if set, it waits while this is paused, and ends with its sidecar */
    unsigned life;     /* of that sidecar; 0: any */
    int index;
    uint64_t number;
    void *data; /* on the heap, and freed afterwards */
};

/* nodes_events.c */
#define TRACE(...) (world.trace ? trace_line(__VA_ARGS__) : (void)0)
[[gnu::format(printf, 1, 2)]] void trace_line(const char *format, ...);
[[gnu::format(printf, 1, 2)]] void violate(const char *format, ...);
void post(struct event event);
/* A world in which all is well, and no sidecar has started yet. */
void world_reset(const struct workload *workload, uint64_t seed, bool trace);
/* Plays the schedule until all calls have ended, and frees it. */
void world_play(void);
struct instant host_now(const struct host *host);
void host_start(struct host *host);
/* Kills its sidecar, and starts another. */
void host_restart(struct host *host);

static inline int64_t random_ns(int64_t low_ms, int64_t high_ms) {
    return rng_between(&world.rng, low_ms * NS_PER_MS, high_ms * NS_PER_MS);
}
static inline bool chance(int permille) {
    return rng_chance(&world.rng, permille);
}
static inline struct host *random_host(void) {
    return &world.hosts[rng_index(&world.rng, world.host_count)];
}

/* nodes_server.c. The folder has the product's scripts. */
void servers_open(const char *folder);
void servers_close(void);
/* Calls a function of nodes_server.lua, and returns its number. */
int server_do(int node, const char *verb, const char *argument);
/* The reply is valid until the next call. NULL: the node has refused a write. */
const redisReply *server_run(int node, bool is_batch, const char *command);

/* nodes_network.c */
void network_send(void *host, struct fanout_request *request);
void network_publish(int node, const char *text);

/* nodes_faults.c */
void faults_plan(bool only_races, bool lasting);

/* nodes_lasting.c */
void lasting_plan(void);
/* Whether it is too late for a call that would have been served at `due_ns` without the fault. */
bool lasting_is_overdue(const struct host *host, int64_t due_ns);

/* nodes_stories.c. Returns the name of the story that it has played; NULL: there is none. */
const char *story_play(const char *path, uint64_t index, bool trace);

#endif
