#ifndef GAVEL_STORE_KUBERNETES_KUBERNETES_H
#define GAVEL_STORE_KUBERNETES_KUBERNETES_H

#include "store/store.h"

/* Kubernetes 1.19 or later. An election is the Lease of the same name, which client-go's leader
 * election can share. */
extern const struct store_type kubernetes_store_type;

#endif
