#ifndef GAVEL_STORE_REDLOCK_FANOUT_H
#define GAVEL_STORE_REDLOCK_FANOUT_H

#include "store/redis/locks_records/node_work.h"
#include "store/redlock/node_list.h"
#include "store/store.h"

/*
 * Fans requests out to all nodes, and collects the replies, for named locks and jobs. A task is one
 * step, listing or batch, and takes one or more rounds. A set of nodes has one bit for each.
 *
 * This file and its users are pure, except that they allocate: they read no clock and do no I/O.
 * The owner sends the requests, passes each reply to fanout_reply(), and calls fanout_tick() at
 * fanout_due_ns(). Times are BOOTTIME.
 */

#define FANOUT_SERVER "redlock" /* reply.server of a task */

struct fanout_task;

/* A request to one node. It may outlive its round and its task. */
struct fanout_request {
    struct list_link link;
    struct fanout *fanout;
    struct fanout_task *task; /* NULL: its round is over */
    size_t node;
    int64_t sent_ns;
    bool is_batch;
    union {
        struct node_step locks;
        struct node_batch records;
    };
    char *names; /* the memory for the names of its changes or records */
    /* Sees a successful reply before the task does, and also a late one. May be NULL. */
    void (*observe)(void *observer, const struct fanout_request *request);
    void *observer;

    uint64_t process;     /* a digest of the run_id that has replied; 0: it is hidden */
    uint32_t incarnation; /* of a batch: changes whenever the node may have lost cells; never 0 */
};

struct fanout {
    const struct redlock_node_list *list;
    /* Each request gets one reply, but not from within this call. */
    void (*send)(void *context, struct fanout_request *request);
    void *context;
    uint64_t random; /* a seed */
    bool closed;     /* set by the owner: no task goes on */

    int64_t now_ns; /* of the current event */
    struct list tasks, in_flight;
    struct fanout_node {
        size_t backlog;
        int64_t quiet_ns;           /* it has owed a reply since then; 0: it owes none */
        int64_t clock_us, heard_ns; /* its wall clock in the last reply, and when that arrived */
        int64_t trip_ns;            /* how long that reply took */
        int64_t read_only_ns;       /* it counts as read-only until then, having refused a cell */
    } nodes[QUORUM_NODES_MAX];
};

/* Who waits for a task. `done` may start another one. */
struct fanout_caller {
    struct instant called; /* becomes reply.sent */
    void (*done)(void *context, struct store_event *event);
    void *context;
};

/* The first member of a block on the heap, which is freed when the task ends. */
struct fanout_task {
    struct list_link link;
    struct fanout *fanout;
    struct fanout_caller caller;
    void (*advance)(struct fanout_task *task); /* after each reply of the round, and at due_ns */
    int64_t deadline_ns, due_ns;

    /* The current round. */
    int64_t sent_ns;
    int64_t majority_ns; /* when a majority had replied; 0: not yet */
    unsigned pending, answered;
    unsigned slow;                                     /* were far behind a majority last time */
    unsigned hidden;                                   /* have answered without an identity */
    unsigned denied;                                   /* have failed with reply.denied */
    struct fanout_request *requests[QUORUM_NODES_MAX]; /* of the pending and answered nodes */
    struct store_event failure;                        /* the last one of a node */
};

/* Declares `size_t node`, and loops over the set. */
/* NOLINTBEGIN(bugprone-macro-parentheses): `node` is declared here */
#define FANOUT_EACH(node, set)                                                                     \
    for (size_t node = fanout_next(set, 0); node < QUORUM_NODES_MAX;                               \
         node = fanout_next(set, node + 1))
/* NOLINTEND(bugprone-macro-parentheses) */

static inline size_t fanout_next(unsigned set, size_t from) {
    return set >> from == 0 ? QUORUM_NODES_MAX : from + (size_t)__builtin_ctz(set >> from);
}

static inline unsigned fanout_all(const struct fanout *fanout) {
    return (1U << fanout->list->count) - 1;
}

/* For the owner. */
void fanout_reply(struct fanout_request *request, const struct store_event *event, int64_t now_ns);
int64_t fanout_due_ns(const struct fanout *fanout);
void fanout_tick(struct fanout *fanout, int64_t now_ns);
/* Frees all tasks and requests, without calling anybody. */
void fanout_finish(struct fanout *fanout);

/* Returns a zeroed block of `size` bytes that starts with the task. */
void *fanout_start(struct fanout *fanout, size_t size, const struct fanout_caller *caller,
                   int64_t timeout_ns, void (*advance)(struct fanout_task *task));
/* Forgets the last round. */
void fanout_begin_round(struct fanout_task *task);
/* The same, and `advance` is called after this time, or at the deadline. */
void fanout_pause(struct fanout_task *task, int64_t pause_ns);
/* Moves `caller.called` to the present. The deadline stays. */
void fanout_count_from_now(struct fanout_task *task);
/* Returns a zeroed request, or NULL if the node is too far behind to get another. */
struct fanout_request *fanout_prepare(struct fanout *fanout, size_t node);
/* `task` is NULL if nobody waits for the reply. */
void fanout_send(struct fanout_request *request, struct fanout_task *task);

/* More than half of the configured nodes. Those that have answered as one server count once. */
[[nodiscard]] bool fanout_is_majority(const struct fanout_task *task, unsigned set);
/* Whether to wait for more replies: the `useful` ones need them for a majority, or a pending node
 * is less than `linger_ns` behind the majority, and is not one of the `spared`. */
[[nodiscard]] bool fanout_waits(struct fanout_task *task, unsigned useful, int64_t linger_ns,
                                unsigned spared);
/* The lower median of the nodes' wall clocks, so that one wrong clock has no effect. 0: no majority
 * has replied lately. */
int64_t fanout_clock_us(const struct fanout *fanout);
uint64_t fanout_random(struct fanout *fanout, uint64_t limit);

/* The failure of a round in which only these nodes were of use. It names the others. */
struct store_event fanout_failure(const struct fanout_task *task, unsigned useful);
/* Calls `done`, and frees the task. */
void fanout_end(struct fanout_task *task, struct store_event *event);

#endif
