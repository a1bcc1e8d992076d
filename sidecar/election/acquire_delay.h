#ifndef GAVEL_ELECTION_ACQUIRE_DELAY_H
#define GAVEL_ELECTION_ACQUIRE_DELAY_H

#include "election/election.h"

/* Delays an acquire: decides when a candidate may take a free lock, which we call its "turn".
 * acquire_delay.c has the rules. Times are BOOTTIME. */

/* Whether the last leader may go first, so that others must not take the lock blindly. */
[[nodiscard]] static inline bool acquire_delay_looks_first(const struct election *election) {
    bool knows_server = election->grant.standalone || election->delay.server[0] != '\0';
    return (election->config->session_lock || knows_server) && !election->config->efficiency;
}

/* Whether the newest grant that we know of was ours, and we didn't give it up on purpose. */
[[nodiscard]] static inline bool acquire_delay_held_last(const struct election *election) {
    return election->delay.last_token != 0 &&
           election->delay.last_token == election->grant.seen_token;
}

/* When we may take the lock. 0: now. NEVER_NS: not before we have seen it free. */
int64_t acquire_delay_end_ns(const struct election *election, int64_t now_ns);

/* Until when we leave a free lock to its last holder. NEVER_NS: we must first see it free. */
int64_t acquire_delay_postgres_courtesy_end_ns(const struct election *election);

/* When a look would complete the silent note. NEVER_NS: none is needed. */
int64_t acquire_delay_silence_check_ns(const struct election *election);

/* --- Changes of the turn ---------------------------------------------------------------------- */

/* A new candidate counts the lock as free since its start. */
void acquire_delay_init(struct acquire_delay_state *delay, int64_t now_ns);

/* Call it for each acquire. Returns whether it should ask for the holder's activity. */
[[nodiscard]] bool acquire_delay_begin_activity_check(struct election *election, int64_t now_ns);

/* The store has confirmed our grant, which now waits or leads. */
void acquire_delay_on_grant_confirmed(struct election *election);

/* We no longer want the lock back. */
void acquire_delay_waive_comeback(struct election *election);

/* We have stepped down for another member, or were deposed. So others go first. */
void acquire_delay_go_last(struct election *election);

/* We no longer know when the lock expires, so we must look before we take it. */
void acquire_delay_forget_expiry(struct election *election);

/* A request has failed, so a holder may have renewed without our knowledge. */
void acquire_delay_on_request_failed(struct election *election);

/* An acquire has got a YES, whether or not we keep that grant. */
void acquire_delay_on_acquire_yes(struct election *election);

/* We or another replica hold the lock. */
void acquire_delay_on_lock_held(struct election *election);

/* The lock is free. For one vacancy, the earliest time counts. */
void acquire_delay_on_lock_free(struct election *election, int64_t since_ns);

/* The retry of an acquire that got no reply has found the lock free. */
void acquire_delay_on_retry_found_free(struct election *election,
                                       const struct election_event *event);

/* Learns from each definite reply, before the election does. */
void acquire_delay_on_reply(struct election *election, const struct election_event *event);

/* The store has reported a release. It is also called, without `clean`, for a step_acquire_soon()
 * that came while an acquire was in flight. */
void acquire_delay_on_release(struct election *election, bool clean);

/* Learns from a NO to an acquire, after the grant has. */
void acquire_delay_on_acquire_no(struct election *election, const struct election_event *event);

#endif
