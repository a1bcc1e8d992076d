#ifndef GAVEL_STORE_KUBERNETES_LEASE_H
#define GAVEL_STORE_KUBERNETES_LEASE_H

#include "kubernetes/api.h"
#include "store/kv/cas_lease.h"

/*
 * Lease objects: requests for them, and how one holds the record of an election.
 *
 * A Lease has the annotations gavel/state, token, ttl-ms, beat, nonce, holder and transitions.
 * client-go keeps them when it takes over, so the last two repeat the spec: where they differ from
 * it, the spec decides, and the token counts only for the next one.
 */

/* The annotation that marks a Lease as the table of named locks. */
#define KUBE_LOCKS_NOTE "head.gavel/table"

/* The Leases of one namespace. */
struct leases {
    struct kube_api *api;
    const char *namespace_;
    bool dry_run; /* the server checks leases_write(), but stores nothing */
};

/* These complete and send `request`. */
void leases_get(const struct leases *leases, const char *name, struct rest_request request);
/* Merges `changes` into the Lease if it still has `version`, or creates it if that is "". Takes the
 * reference to `changes`, which must have metadata. */
void leases_write(const struct leases *leases, const char *name, const char *version,
                  json_t *changes, struct rest_request request);
/* Adds to a JSON patch (RFC 6902): if the annotation is `before`, it becomes `after`. NULL: there
 * is none. If one of the tests in a patch fails, nothing changes. */
void leases_add_swap(json_t *patch, const char *key, const char *before, const char *after);
/* The two halves of that. */
void leases_add_test(json_t *patch, const char *key, const char *text);
void leases_add_change(json_t *patch, const char *key, const char *text);
/* Takes the reference to `patch`. */
void leases_patch(const struct leases *leases, const char *name, json_t *patch,
                  struct rest_request request);
struct rest_call *leases_watch(const struct leases *leases, const char *name, const char *version,
                               struct rest_request request);

/* Whether the reply says that the Lease does not exist. */
[[nodiscard]] bool leases_not_found(const struct rest_reply *reply);
/* Whether a write was refused because the Lease had changed or gone. */
[[nodiscard]] bool leases_conflict(const struct rest_reply *reply);
/* Whether a JSON patch was refused, and a write by version may still work. */
[[nodiscard]] bool leases_patch_refused(const struct rest_reply *reply);

/* NULL if this is not a Lease with a usable version. */
const char *kube_lease_version(const json_t *lease);
const json_t *kube_lease_annotations(const json_t *lease);

/* Returns false if it is not a Lease. */
[[nodiscard]] bool kube_lease_parse(const json_t *lease, struct cas_record *record);
/* The changes that make a Lease hold the record. `now_ns` is REALTIME. */
json_t *kube_lease_format(const struct cas_record *record, int64_t margin_ns, int64_t now_ns);

#endif
