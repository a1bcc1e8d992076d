#include "queue.h"

void queue_init(struct queue *queue) {
    queue->count = 0;
    queue->spare_count = QUEUE_MAX;
    for (int i = 0; i < QUEUE_MAX; i++) {
        queue->spare[i] = QUEUE_MAX - 1 - i;
    }
}

void queue_push(struct queue *queue, const struct message *message) {
    if (queue->spare_count == 0) {
        return;
    }
    int slot = queue->spare[--queue->spare_count];
    queue->slots[slot] = *message;
    int at = queue->count++;
    for (; at > 0 && queue->sorted[at - 1].at_ns <= message->at_ns; at--) {
        queue->sorted[at] = queue->sorted[at - 1];
    }
    queue->sorted[at].at_ns = message->at_ns;
    queue->sorted[at].slot = slot;
}

int64_t queue_next_ns(const struct queue *queue) {
    return queue->count > 0 ? queue->sorted[queue->count - 1].at_ns : NEVER_NS;
}

bool queue_pop(struct queue *queue, struct message *message) {
    if (queue->count == 0) {
        return false;
    }
    int slot = queue->sorted[--queue->count].slot;
    *message = queue->slots[slot];
    queue->spare[queue->spare_count++] = slot;
    return true;
}

void queue_drop(struct queue *queue, enum message_type type) {
    for (int i = 0; i < queue->count; i++) {
        struct message *message = &queue->slots[queue->sorted[i].slot];
        if (message->type == type) {
            message->type = MESSAGE_CALL;
            message->call = nullptr;
        }
    }
}
