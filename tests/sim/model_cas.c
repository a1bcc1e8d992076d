#include "model_cas.h"

#include "rng.h"

#include <string.h>

/* Versions are opaque to the protocol. These have one letter for every four bits. */
constexpr int VERSION_LETTERS = 4;

void model_cas_set_revision(char version[CAS_VERSION_MAX], uint64_t revision) {
    memset(version, 0, CAS_VERSION_MAX);
    for (int i = 0; i < VERSION_LETTERS; i++) {
        version[i] = (char)('@' | (revision >> 4 * i & 15));
    }
}

uint64_t model_cas_revision(const char version[CAS_VERSION_MAX]) {
    uint64_t revision = 0;
    for (int i = 0; i < VERSION_LETTERS; i++) {
        revision |= (uint64_t)(version[i] & 15) << 4 * i;
    }
    return revision;
}

struct cas_condition cas_condition_of(const struct cas_record *record) {
    uint64_t nonce = 0;
    memcpy(&nonce, record->nonce, sizeof nonce);
    uint64_t hash = rng_mix(rng_mix(nonce ^ record->token) ^ record->beat);
    return (struct cas_condition){.revision = model_cas_revision(record->version),
                                  .contents = rng_mix(hash ^ record->digest) ^ record->state};
}

bool model_cas_matches(const struct cas_record *current, const struct cas_condition *condition,
                       bool kubernetes) {
    struct cas_condition actual = cas_condition_of(current);
    return actual.revision == condition->revision &&
           (kubernetes || actual.contents == condition->contents);
}

void model_cas_put(struct cas_record *current, struct cas_record record, uint64_t *revision) {
    if (record.state == CAS_ABSENT) {
        model_cas_set_revision(record.version, 0);
    } else {
        model_cas_set_revision(record.version, ++*revision);
        record.birth = current->state == CAS_ABSENT ? *revision : current->birth;
    }
    *current = record;
}
