#ifndef GAVEL_KUBERNETES_LABEL_H
#define GAVEL_KUBERNETES_LABEL_H

#include "base/error.h"
#include "election/view.h"

#include <uv.h>

/*
 * --leader-label: keeps a label on this pod while it leads, so that a Service can select the
 * leader. The label follows the election and never decides it. Loop thread only.
 *
 * Our pod is patched at the start, at each change of role, and periodically. A new leader also
 * removes the label from the last holder that it saw. Both pods are looked up in our own cluster
 * and namespace, whatever --store and --namespace say.
 *
 * A failed patch is retried after 0.5 s, backing off to 10 s. The release of the lock waits for one
 * attempt to remove the label, 250 ms at most.
 */
struct label;

/* Whether the text is a KEY=VALUE that Kubernetes accepts. */
[[nodiscard]] bool label_check(const char *text, struct error *error);

/* `text` and the pod's name must be valid. Reads the pod's files, so call it at the start. On NULL,
 * `error` is set. *warnings has WARNING_LABEL_FAILED while our pod can't be patched. */
struct label *label_create(uv_loop_t *loop, const char *text, const char *pod, uint32_t *warnings,
                           struct error *error);

/* Call this with each new view of the election. */
void label_update(struct label *label, const struct view *view);

/* Returns false if there is no removal to wait for. Otherwise calls `done` once the attempt has
 * ended or taken too long, at the latest after `timeout_ns`, and never before it returns. */
[[nodiscard]] bool label_await_removal(struct label *label, int64_t timeout_ns,
                                       void (*done)(void *context), void *context);

/* Cancels requests and the wait. The label frees itself once its handles are closed. */
void label_close(struct label *label);

#endif
