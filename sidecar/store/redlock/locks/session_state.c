#include "store/redlock/locks/session_state.h"

#include "base/memory.h"

#include <search.h>
#include <stdlib.h>
#include <string.h>

static int compare_wishes(const void *one, const void *other) {
    const struct lock_change *a = one;
    const struct lock_change *b = other;
    return strcmp(a->name, b->name);
}

struct claim *session_state_find(const struct session_state *claims, const char *name) {
    struct lock_change key = {.name = name};
    struct claim *const *found = tfind(&key, &claims->by_name, compare_wishes);
    return found != nullptr ? *found : nullptr;
}

struct claim *session_state_touch(struct session_state *claims, const char *name) {
    struct claim *claim = session_state_find(claims, name);
    if (claim == nullptr) {
        size_t size = strlen(name) + 1;
        claim = memory_zeroed(1, sizeof *claim + size);
        claim->wish.name = memcpy(claim + 1, name, size);
        memory_check(tsearch(claim, &claims->by_name, compare_wishes));
    } else {
        list_remove(claim->settled ? &claims->settled : &claims->unsettled, &claim->link);
    }
    claim->settled = false;
    list_append(&claims->unsettled, &claim->link);
    return claim;
}

void session_state_fill(const struct session_state *claims, struct fanout_request *request,
                        bool takes) {
    const struct list *lists[] = {&claims->unsettled, &claims->settled};
    size_t list_count = request->locks.restores ? 2 : 1;
    struct lock_step *step = &request->locks.step;
    size_t count = 0;
    size_t bytes = 0;
    for (size_t i = 0; i < list_count; i++) {
        LIST_EACH (claim, lists[i], struct claim, link) {
            count++;
            bytes += strlen(claim->wish.name) + 1;
        }
    }
    step->changes = memory_grow(nullptr, count, sizeof *step->changes);
    request->names = memory_grow(nullptr, bytes, 1);
    char *name = request->names;
    for (size_t i = 0; i < list_count; i++) {
        LIST_EACH (claim, lists[i], struct claim, link) {
            struct lock_change *change = &step->changes[step->change_count++];
            *change = claim->wish;
            change->name = name;
            change->take = takes ? change->take : 0;
            /* A call that won't wait comes after all waiters, unless it has been one. */
            if (change->wait == 0 && (change->take == 0 || claim->joins)) {
                change->ticket = 0;
            }
            if (claim->stands_aside && (claim->in_vain >> request->node & 1) != 0) {
                change->wait = 0;
            }
            name = stpcpy(name, claim->wish.name) + 1;
        }
    }
}

static void free_claim(struct session_state *claims, struct claim *claim) {
    tdelete(claim, &claims->by_name, compare_wishes);
    free(claim);
}

void session_state_sent(struct session_state *claims) {
    size_t index = 0;
    LIST_EACH (claim, &claims->unsettled, struct claim, link) {
        claim->index = index++;
        if (claim->asked != nullptr) {
            continue; /* the next round has to tell the outcome */
        }
        list_remove(&claims->unsettled, &claim->link);
        if (claim->wish.keep == 0 && claim->wish.wait == 0) {
            free_claim(claims, claim);
        } else {
            claim->settled = true;
            list_append(&claims->settled, &claim->link);
        }
    }
}

void session_state_clear(struct session_state *claims) {
    while (claims->by_name != nullptr) {
        free_claim(claims, *(struct claim **)claims->by_name);
    }
    *claims = (struct session_state){.by_name = nullptr};
}
