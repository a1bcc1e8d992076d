#ifndef GAVEL_STORE_KV_LOCK_BACKOFF_H
#define GAVEL_STORE_KV_LOCK_BACKOFF_H

#include "store/kv/locks.h"

/*
 * Backoff for named locks: when a step pauses, renews or gives way, so that many writers share a
 * server. Safety depends on none of this.
 *
 * If the table is one object, the server makes a write again whenever another got in before it. So
 * N writes at once cost it N * N / 2, and each may take longer than a lease. Such a table is
 * crowded if it has more than 15 sessions, or more than four while requests have lately queued at
 * the server. Then:
 * - A step reads first, and its write gives way: it fails at once if the table has changed at all.
 *   So does the first write of any new session, which may be one of many that nobody has seen yet.
 * - A write stops giving way when the session must be renewed, or when it keeps losing although it
 *   has not queued. Otherwise a distant writer would starve. A step that can't renew stops early.
 * - If there are more than 15 sessions and several are late with their renewals, a step that can
 *   wait is deferred until its session must renew, and a new session waits outside. Wrong clocks
 *   can make sessions look late, so this also needs a queue at the server.
 * - A new session that has queued and lost waits outside, where no lease limits its pause.
 * Crowded or not, a step that has queued is followed by a random pause, unless its session is
 * alone. On average, the pause is the time in the queue multiplied by the number of sessions.
 *
 * What callers see of this, with the default ttl of 10 s:
 * - On etcd, different names don't conflict. On Kubernetes all locks share one Lease, so all
 *   writers compete. The pause after a conflict grows to 1 s, or to 2.7 s for a new session or in a
 *   crowd. On Kubernetes, the pause between steps can reach 10 s.
 * - A round trip may take a sixth of the lease on etcd, and an eighth on Kubernetes. Near that
 *   limit, taking or releasing any lock can take longer than 10 s, and on Kubernetes a holder loses
 *   its lock in rare cases.
 * - Sidecars slow down when the API server gets slow, or more than 15 of them use locks. At worst,
 *   one releases only 32 locks every 3.3 s.
 * - On Kubernetes, a sidecar's first call waits while 15 others are writing. It also waits if
 *   there are more than 15 and several are late with their renewals. Clocks that differ by seconds
 *   can cause that. The call's time limit ends this.
 * - On Kubernetes, five or more sidecars treat a sudden delay as an overload. They then renew
 *   later, so they can lose their locks even with round trips below the limit. A sidecar still
 *   counts for a minute after its last lock, and a crashed one until it is removed.
 * - The simulator's crowds have an API server that makes a write in 20 ms. With a slower server or
 *   a larger crowd, some holders may renew too late and lose their locks.
 */

/* A request has been answered. */
void kv_backoff_time_request(struct kv_run *run);
/* Whether a request of this step has probably queued at the server. */
[[nodiscard]] bool kv_backoff_has_queued(const struct kv_run *run);
[[nodiscard]] bool kv_backoff_is_crowded(const struct kv_run *run);

/* Whether the session needs a beat even if the next write fails. */
[[nodiscard]] bool kv_backoff_must_renew(const struct kv_run *run, int64_t now_ns);
/* Whether the server is congested, there are over 15 sessions, and several are late to renew. */
[[nodiscard]] bool kv_backoff_others_are_late(const struct kv_run *run);
/* Whether the next write is to fail if the table has changed at all. */
[[nodiscard]] bool kv_backoff_gives_way(const struct kv_run *run, int64_t now_ns);
/* A random pause of at most `max_ns` before the step tries again. Each call makes it grow. */
int64_t kv_backoff_delay_ns(struct kv_run *run, int64_t max_ns, int64_t now_ns);
/* The step has its verdict. Returns lock_step_result.pause_ns. */
int64_t kv_backoff_end_step(struct kv_run *run);

#endif
