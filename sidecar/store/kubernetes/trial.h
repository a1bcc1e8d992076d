#ifndef GAVEL_STORE_KUBERNETES_TRIAL_H
#define GAVEL_STORE_KUBERNETES_TRIAL_H

#include "store/cas/driver.h"
#include "store/kubernetes/lease.h"

/* A trial (see records.h) reads one Lease, and then tries to patch and create it in dry runs. */
struct kube_trial {
    struct cas_store *store;
    struct leases leases;
    struct store_batch *batch;
    char name[256];
    bool missing;
};

/* Closing the client of `leases` cancels it. */
void kube_trial_submit(struct kube_trial *trial, struct cas_store *store,
                       const struct leases *leases, struct store_batch *batch);

#endif
