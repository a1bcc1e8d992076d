#ifndef GAVEL_SIM_MODEL_CAS_H
#define GAVEL_SIM_MODEL_CAS_H

#include "store/kv/cas_lease.h"

/* A record that changes only by compare-and-swap, as in etcd and Kubernetes. */

/* What a write expects of a compare-and-swap record. */
struct cas_condition {
    uint64_t revision; /* 0: absent */
    uint64_t contents; /* a hash */
};

/* A version stands for a revision below 65536. */
void model_cas_set_revision(char version[CAS_VERSION_MAX], uint64_t revision);
uint64_t model_cas_revision(const char version[CAS_VERSION_MAX]);

struct cas_condition cas_condition_of(const struct cas_record *record);

/* Whether a write may replace `current`. Kubernetes compares only the version. */
bool model_cas_matches(const struct cas_record *current, const struct cas_condition *condition,
                       bool kubernetes);

/* Replaces `current` with `record`, under the revision after `*revision`. */
void model_cas_put(struct cas_record *current, struct cas_record record, uint64_t *revision);

#endif
