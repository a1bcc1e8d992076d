#ifndef GAVEL_SIM_QUEUE_H
#define GAVEL_SIM_QUEUE_H

#include "model_cas.h"
#include "model_store.h"

struct world;
struct message;

/* Everything that can happen in a world. */
enum message_type {
    MESSAGE_TICK,    /* a host's timer */
    MESSAGE_SEND,    /* a host sends its request */
    MESSAGE_TIMEOUT, /* a host's operation times out */
    MESSAGE_REPLY,   /* reaches a host */
    MESSAGE_WAKE,    /* reaches a host: the lock was released */
    MESSAGE_LOST,    /* reaches a host: its lock is gone */
    MESSAGE_LEAVE,   /* a host has to drain or resign */
    MESSAGE_REQUEST, /* reaches the store */
    MESSAGE_APP,     /* from the application attached to a host */
    MESSAGE_READ,    /* an application on a host checks who leads */
    MESSAGE_RESUME,  /* a paused host resumes */
    MESSAGE_START,   /* a process starts */
    MESSAGE_CALL,    /* the next step of a fault or a scenario */
};

/* A read or write of a compare-and-swap record, its reply, or an event of a watch. */
struct cas_message {
    bool write, written;
    int64_t sent_ns; /* of this attempt, by the sender's BOOTTIME */
    struct cas_condition condition;
    uint64_t min_token; /* for a new token, by the writer's clock and the tokens it has seen */
    struct cas_record record;
};

struct message {
    enum message_type type;
    int64_t at_ns; /* true time */
    int host;
    unsigned epoch;   /* of the process it is for */
    uint64_t number;  /* of the operation or timer */
    bool flag;        /* WAKE: clean. REQUEST: drop the reply. LEAVE: drain */
    int code;         /* APP: enum app_event or app_action. Replies: stage or exchange */
    unsigned session; /* REPLY: the connection that carries it */
    unsigned life;    /* APP: of the application */
    void (*call)(struct world *world, const struct message *message);
    union {
        struct lock_request request;
        struct store_reply reply;
        struct cas_message cas;
    } body;
};

constexpr int QUEUE_MAX = 1024;

/* Messages ordered by time, then by arrival. Does not allocate. */
struct queue {
    struct message slots[QUEUE_MAX];
    int spare[QUEUE_MAX];
    int spare_count;
    struct {
        int64_t at_ns;
        int slot;
    } sorted[QUEUE_MAX]; /* the next one is last; for a few dozen, this beats a heap */
    int count;
};

void queue_init(struct queue *queue);

/* Copies the message. A full queue drops it, as a network may. */
void queue_push(struct queue *queue, const struct message *message);

/* The time of the next message. */
int64_t queue_next_ns(const struct queue *queue);

/* False if the queue is empty. */
bool queue_pop(struct queue *queue, struct message *message);

/* Drops all messages of the type. */
void queue_drop(struct queue *queue, enum message_type type);

#endif
