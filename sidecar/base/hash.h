#ifndef GAVEL_BASE_HASH_H
#define GAVEL_BASE_HASH_H

#include <stddef.h>
#include <stdint.h>

/* FNV-1a. Its values are part of stored formats, so they must never change. `hash` is FNV32_START
 * or FNV64_START, or the result for the bytes that came before. */
constexpr uint32_t FNV32_START = 2166136261;
constexpr uint64_t FNV64_START = 14695981039346656037U;

static inline uint32_t fnv32(uint32_t hash, const void *bytes, size_t size) {
    for (const unsigned char *byte = bytes; size > 0; byte++, size--) {
        hash = (hash ^ *byte) * UINT32_C(16777619);
    }
    return hash;
}

static inline uint64_t fnv64(uint64_t hash, const void *bytes, size_t size) {
    for (const unsigned char *byte = bytes; size > 0; byte++, size--) {
        hash = (hash ^ *byte) * UINT64_C(1099511628211);
    }
    return hash;
}

#endif
