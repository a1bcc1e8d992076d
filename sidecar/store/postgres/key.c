#include "store/postgres/key.h"

#include "base/sha256.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int HASHED_MAX = 512; /* two names of at most 100 characters fit */

static uint64_t hash(const char *namespace_, const char *name) {
    char text[HASHED_MAX];
    unsigned char digest[SHA256_BYTES];
    uint64_t number = 0;
    int length = snprintf(text, sizeof text, "%s/%s", namespace_, name);
    if (length < 0 || (size_t)length >= sizeof text) {
        abort(); /* names are validated */
    }
    sha256_of_name(text, digest);
    for (unsigned i = 0; i < 8; i++) {
        number = number << 8 | digest[i];
    }
    return number;
}

static uint64_t to_bits(int64_t number) {
    uint64_t bits;
    memcpy(&bits, &number, sizeof bits);
    return bits;
}

static int64_t to_signed(uint64_t bits) {
    int64_t number;
    memcpy(&number, &bits, sizeof number);
    return number;
}

struct pg_key pg_key_make(const struct pg_key_form *form, const char *namespace_,
                          const char *name) {
    struct pg_key key = {.objsubid = 1};
    if (form != nullptr && form->form == PG_KEY_INTS) {
        key.objsubid = 2;
        key.classid = (uint32_t)to_bits(form->first);
        key.objid = (uint32_t)to_bits(form->second);
        snprintf(key.text, sizeof key.text, "%" PRId32 ", %" PRId32, form->first, form->second);
        return key;
    }
    bool given = form != nullptr && form->form == PG_KEY_BIGINT;
    uint64_t bits = given ? to_bits(form->whole) : hash(namespace_, name);
    key.classid = (uint32_t)(bits >> 32);
    key.objid = (uint32_t)bits;
    snprintf(key.text, sizeof key.text, "%" PRId64, to_signed(bits));
    return key;
}
