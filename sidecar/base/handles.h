#ifndef GAVEL_BASE_HANDLES_H
#define GAVEL_BASE_HANDLES_H

#include <assert.h>
#include <stddef.h>

/*
 * Counts the libuv handles and requests of one owner that are still open. Call handles_add() when
 * starting one, and handles_remove() in its last callback. After `closing` is set, the last removal
 * calls `empty`, which may free everything.
 */
struct open_handles {
    size_t count;
    bool closing;
    void (*empty)(void *context);
    void *context;
};

static inline void handles_add(struct open_handles *handles) {
    handles->count++;
}

static inline void handles_remove(struct open_handles *handles) {
    assert(handles->count > 0);
    handles->count--;
    if (handles->count == 0 && handles->closing) {
        handles->empty(handles->context);
    }
}

#endif
