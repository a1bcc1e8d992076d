#ifndef GAVEL_STORE_KUBERNETES_TRIAL_H
#define GAVEL_STORE_KUBERNETES_TRIAL_H

#include "store/call.h"
#include "store/kubernetes/lease.h"

/* A trial (see records.h) reads one Lease, and then tries to patch and create it in dry runs. */
struct kube_trial {
    struct leases leases;
    struct store_call *call;
    char name[256];
    bool missing;
};

/* Closing the client of `leases` cancels it. */
void kube_trial_start(struct kube_trial *trial, const struct leases *leases,
                      struct store_call *call);

#endif
