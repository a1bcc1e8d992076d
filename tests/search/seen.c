#include "seen.h"

#include "scope.h"

#include <stdio.h>
#include <stdlib.h>

struct entry {
    uint64_t hash; /* 0: the slot is free */
    uint64_t spent;
};

static struct entry *table;
static size_t size; /* a power of two */
static size_t used;

static bool is_no_dearer(uint64_t a, uint64_t b) {
    while (a != 0 && (a & UNLIMITED) <= (b & UNLIMITED)) {
        a >>= SPENT_BITS;
        b >>= SPENT_BITS;
    }
    return a == 0;
}

static bool insert(struct entry entry) {
    size_t at = entry.hash & (size - 1);
    for (; table[at].hash != 0; at = (at + 1) & (size - 1)) {
        if (table[at].hash == entry.hash && is_no_dearer(table[at].spent, entry.spent)) {
            return false;
        }
    }
    table[at] = entry;
    used++;
    return true;
}

static void grow(void) {
    struct entry *old = table;
    size_t old_size = size;
    size = size == 0 ? 1 << 16 : 2 * size;
    used = 0;
    table = calloc(size, sizeof *table);
    if (table == nullptr) {
        puts("cut short: out of memory");
        exit(2);
    }
    for (size_t i = 0; i < old_size; i++) {
        if (old[i].hash != 0) {
            insert(old[i]);
        }
    }
    free(old);
}

bool seen_add(uint64_t hash, uint64_t spent) {
    if (used >= size / 10 * 7) {
        grow();
    }
    return insert((struct entry){hash | UINT64_C(1) << 63, spent});
}
