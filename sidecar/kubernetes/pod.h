#ifndef GAVEL_KUBERNETES_POD_H
#define GAVEL_KUBERNETES_POD_H

#include "net/origin.h"

/*
 * What a pod knows about its cluster: two environment variables, and the files of its service
 * account. KUBERNETES_SERVICE_ACCOUNT_DIR names another folder for those. Functions that read a
 * file block. Any thread may call them.
 */

constexpr int KUBE_NAMESPACE_MAX = 63; /* characters */
constexpr int KUBE_NAME_MAX = 253;

struct pod_id {
    char name[KUBE_NAME_MAX + 1];
    char uid[64];
};

[[nodiscard]] bool pod_api_server(struct origin *origin, struct error *error);
[[nodiscard]] bool pod_namespace(char name[KUBE_NAMESPACE_MAX + 1], struct error *error);
/* The token as a header line, for memory_free_secret(). On NULL, `error` is set. */
char *pod_authorization(struct error *error);
/* The pod that the token is bound to. False if it names none, as a token from a Secret does. */
[[nodiscard]] bool pod_from_token(struct pod_id *pod);
/* The cluster's CA, for tls_destroy(). On NULL, `error` is set. */
struct tls *pod_tls(struct error *error);

/* Whether Kubernetes accepts the name for a namespace; for an object, such as a pod or a Lease. */
[[nodiscard]] bool kube_is_namespace(const char *name);
[[nodiscard]] bool kube_is_object_name(const char *name);

#endif
