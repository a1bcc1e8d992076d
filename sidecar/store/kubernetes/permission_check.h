#ifndef GAVEL_STORE_KUBERNETES_PERMISSION_CHECK_H
#define GAVEL_STORE_KUBERNETES_PERMISSION_CHECK_H

#include "store/call.h"
#include "store/kubernetes/lease.h"

/* A permission check (a "trial" in records.h). It reads one Lease, and then tries to patch and
 * create it in dry runs. */
struct kube_permission_check {
    struct leases leases;
    struct store_call *call;
    char name[256];
    bool missing;
};

/* Closing the client of `leases` cancels it. */
void kube_permission_check_start(struct kube_permission_check *trial, const struct leases *leases,
                                 struct store_call *call);

#endif
