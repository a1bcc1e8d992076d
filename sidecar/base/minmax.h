#ifndef GAVEL_BASE_MINMAX_H
#define GAVEL_BASE_MINMAX_H

#include <stddef.h>
#include <stdint.h>

/* Minimum and maximum. These are functions instead of macros, because an argument may read a clock
 * or draw a random number. */

static inline int64_t min_i64(int64_t a, int64_t b) {
    return a < b ? a : b;
}

static inline int64_t max_i64(int64_t a, int64_t b) {
    return a > b ? a : b;
}

static inline uint64_t max_u64(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

static inline size_t min_size(size_t a, size_t b) {
    return a < b ? a : b;
}

#endif
