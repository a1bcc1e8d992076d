#ifndef GAVEL_LOCKS_QUEUES_PRIVATE_H
#define GAVEL_LOCKS_QUEUES_PRIVATE_H

#include "locks/queues.h"

/* What queues.c shares with requests.c. */

struct lock_queue {
    const char *name;
    unsigned slots;
    uint64_t held; /* by our calls */
    struct list waiting, releasing;
    size_t waiting_count, patient_count;
    enum call_cause cause; /* why they wait, as far as the store has said */

    struct list *list; /* that it is in; NULL: none */
    struct list_link link;
    bool must_ask;     /* it wants something else than the store has heard */
    bool stored;       /* the table may have our session in this lock */
    bool listed;       /* ... among the waiters */
    bool not_listable; /* the table won't list it now, so only polls ask again */
    bool crowded;      /* ... for its many waiters, and polls can wait */
    bool returns;      /* see lock_change */
};

/* `list` may be NULL. */
void queue_move(struct lock_queue *queue, struct list *list);
/* Puts the queue where it belongs after a change, or frees it. */
void queue_refile_or_free(struct lock_queues *queues, struct lock_queue *queue);
/* Those up to this number. */
void queue_confirm_releases(struct lock_queues *queues, struct lock_queue *queue, uint64_t number);
/* Gives these slots to the first waiting calls. The next step releases those that nobody wants. */
void queue_hand_out(struct lock_queues *queues, struct lock_queue *queue, uint64_t granted,
                    uint64_t token);
/* Its queue must be refiled afterwards. */
void queue_end_call(struct lock_queues *queues, struct lock_call *call, enum call_state state,
                    enum call_cause cause);
/* Why a call waits. Its owner gets news of a closed table, and of trouble with the store. */
void queue_set_cause(struct lock_queues *queues, struct lock_call *call, enum call_cause cause);

#endif
