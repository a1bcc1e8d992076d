#ifndef GAVEL_STORE_REDLOCK_DIGEST_H
#define GAVEL_STORE_REDLOCK_DIGEST_H

#include <stdint.h>

/* FNV-1a, http://www.isthe.com/chongo/tech/comp/fnv/ */
static inline uint64_t redlock_digest(const char *text) {
    uint64_t hash = UINT64_C(14695981039346656037);
    for (; *text != '\0'; text++) {
        hash = (hash ^ (unsigned char)*text) * UINT64_C(1099511628211);
    }
    return hash;
}

#endif
