#ifndef GAVEL_SIM_SESSION_H
#define GAVEL_SIM_SESSION_H

#include "model_seat.h"
#include "world.h"

/*
 * A lock that belongs to a connection, and a row that survives it. This models the PostgreSQL
 * store, and the local store with a process in place of the connection.
 *
 * An operation takes several messages, and anything may happen in between. The row is written over
 * a separate connection. The lock may be gone before its holder knows, and may outlive its holder.
 * A write may commit late, and other elections may use the same connection.
 * The polls of followers are left out: they only repeat the NO of an earlier try.
 *
 * Commits may hang while reads go on. A primary that is replaced in that state keeps its sessions
 * and its lock, so two servers answer. The search for its successor is left out: to the election,
 * a move is just a lost connection.
 */

/* --- Server ----------------------------------------------------------------------------------- */

unsigned session_open(struct world *world, const struct host *host);
bool session_is_open(const struct world *world, unsigned session);

/* The arrival time of a message planned for `at_ns`. Messages of one connection stay in order, so
 * it is after `*last_ns`. */
static inline int64_t session_in_order(int stage, int64_t *last_ns, int64_t at_ns) {
    if (session_is_of_row(stage)) {
        return at_ns; /* uses a separate connection */
    }
    *last_ns = at_ns > *last_ns ? at_ns : *last_ns + 1;
    return *last_ns;
}

/* Closes the connection, which releases its lock. */
void session_end(struct world *world, unsigned session);
void session_end_all(struct world *world); /* except those on a replaced primary */

/* When the session's commit ends. In the past: it has none. NEVER_NS: it never ends. */
int64_t session_hangs_until(struct world *world, unsigned session);

/* When a commit that begins now on this session's server would end. */
int64_t session_commit_ends(struct world *world, unsigned session);

/* Whether the statement's reply waits for a commit. */
bool session_needs_commit(const struct world *world, const struct lock_request *request);

/* Call this before the stalled primary is replaced. It goes on answering its sessions. */
void session_keep_old_primary(struct world *world);
void session_stop_old_primary(struct world *world);

/* The data and the lock that this session sees. */
struct model_store *session_store(struct world *world, unsigned session);

/* A message of another election arrives on the host's connection. */
void session_use(struct world *world, const struct host *host);

/* The server lets the session idle so much longer, as after a step of its clock. */
void session_spare(struct world *world, unsigned session, int64_t time_ns);

/* Whether world->commit is in progress. */
bool session_is_committing(const struct world *world);

/* Executes the request's stage. False: the connection is gone, so there is no reply. */
bool session_apply(struct world *world, const struct lock_request *request,
                   struct key_result *result);

/* --- Client ----------------------------------------------------------------------------------- */

/* Sends the first message of the host's operation. */
void session_send(struct world *world, struct host *host);

/* A message reaches the server. */
void session_request(struct world *world, const struct message *message);

/* A reply reaches the host. True: the operation is complete, with the reply in `message`. */
bool session_reply(struct world *world, struct host *host, struct message *message);

/* Handles a reply that arrived after the timeout. */
void session_learn(struct host *host, const struct message *message);

/* Handles the timeout of the operation. */
void session_timeout(struct world *world, struct host *host);

/* The host notices that the connection is gone. */
void session_lost(struct world *world, struct host *host);

/* The process has exited, which closes its connections unless the host is cut off. */
void session_host_stops(struct world *world, struct host *host);

#endif
