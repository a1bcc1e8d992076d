#ifndef GAVEL_STORE_POSTGRES_ELECTION_COMMIT_STALL_H
#define GAVEL_STORE_POSTGRES_ELECTION_COMMIT_STALL_H

#include "store/postgres/connection/link.h"
#include "store/postgres/sql/sql.h"

/*
 * Notices that an election's commits hang on a server that still answers reads. The status reports
 * that, and the sidecar looks for a later primary. No lease depends on it. This file does no I/O.
 *
 * There are two signs:
 *
 * - The holder is silent for longer than the server lets a session be idle. So its backend is busy,
 *   and a commit is the only part of a renewal that has no timeout. Our role may be unable to
 *   see that, but we always know that our own closed connection is silent.
 * - One of our own commits has timed out or was not confirmed, and the lease connection has
 *   answered since. A wait for a lock is no sign, because a healthy server has those too. It only
 *   prolongs this one: the commit that hangs still has the row.
 *
 * A sidecar may never get the second sign, if the host's name has moved before its first attempt.
 * Its second connection then reaches another server, and all its commits fail there. That is a
 * reason to look too, once nobody has had a grant here for half a ttl.
 *
 * Start with a zeroed one. All times are on BOOTTIME.
 */
struct pg_commit_stall {
    uint64_t own_token; /* of our last grant */
    uint64_t token;     /* of the holder that we watch */
    int64_t activity;   /* its last message, see store_reply.activity */
    int64_t silent_at_ns;
    int64_t watch_at_ns;
    bool holder_is_silent;

    int64_t failed_until_ns; /* our own failure counts until then */
    bool answered;           /* the lease connection has, after that failure */
    int64_t astray_since_ns; /* our commits go to another server since then; 0: they don't */
};

/* For each new connection. */
void pg_commit_stall_reset(struct pg_commit_stall *stall);
/* Whether this poll must read the holder's activity. `anyway`: it does so for the notes. */
[[nodiscard]] bool pg_commit_stall_watches(struct pg_commit_stall *stall,
                                           const struct pg_params *params, bool anyway,
                                           int64_t now_ns);
/* For each YES or NO to an acquire or a renewal. */
void pg_commit_stall_record_outcome(struct pg_commit_stall *stall, const struct pg_params *params,
                                    const struct store_reply *reply, int64_t now_ns);
/* For the reply to a message that commits. NULL: it has taken longer than a wait for a lock may. */
void pg_commit_stall_record_commit(struct pg_commit_stall *stall, const struct pg_params *params,
                                   const struct pg_reply *reply, int64_t now_ns);
/* For each successful message on the lease connection. */
void pg_commit_stall_record_read(struct pg_commit_stall *stall, int64_t now_ns);
[[nodiscard]] bool pg_commits_hang(const struct pg_commit_stall *stall, int64_t now_ns);
[[nodiscard]] bool pg_commit_stall_is_reason_to_look(const struct pg_commit_stall *stall,
                                                     const struct pg_params *params,
                                                     int64_t now_ns);

/* Whether the server hides no part of it. */
[[nodiscard]] bool pg_identity_is_whole(const char *identity);
/* Whether the server with the identity `found` has replaced `ours`. It belongs to the same cluster,
 * and has a later timeline, or was started later on the same one, as from a mirrored disk. False if
 * either hides a part of its identity. */
[[nodiscard]] bool pg_is_later_primary(const char *found, const char *ours);

#endif
