/*
 * The messages that an election's request needs. Only this file moves a request to its next stage.
 *
 * The advisory lock is on the lease connection, where nothing may wait for a row, because that
 * would hold up the renewals of all elections. So the election's row is written on the second
 * connection, and a request may go back and forth between the two:
 *
 *     on the lease connection                   on the second connection
 *     INSPECT  who holds the lock?              mint      writes a new grant, with its token
 *     TRY      takes it, if it is free          raise     gives our grant a new token
 *     PROBE    do we still hold it?             touch     writes to our row, and keeps the token
 *     UNLOCK   releases it                      read      reads our row
 *                                               announce  tells followers that a release is coming
 *                                               mark      writes the clean mark
 *                                               notify    tells followers of the release
 *
 * Below, a comma means "after its reply". A plus means that both are sent side by side, and that a
 * YES needs both. They don't wait for each other, because a lease has room for only two slow round
 * trips.
 *
 *     acquire  that only looks                       INSPECT; NO
 *              that takes the lock                   TRY, mint; YES
 *              if somebody else has it               TRY; NO
 *              the same, with --pg-lock transaction  TRY, INSPECT; NO
 *              if the mint fails                     TRY, mint, UNLOCK; UNSURE
 *              again, with the lock but no token     PROBE, mint; YES
 *              again, with the lock and a token      PROBE + touch; YES
 *              if we hold it for another nonce       INSPECT; NO
 *
 *     renewal                                        PROBE; YES
 *              that raises the token after a wait    PROBE + raise; YES
 *              after a doubt                         PROBE + touch; YES
 *              otherwise, with --pg-lock transaction PROBE + read; YES
 *              if we know that the lock is lost      INSPECT; NO
 *
 *     release  with the clean mark                   announce, mark, UNLOCK, notify; YES
 *              with a late mark, after the lease     mark, UNLOCK; YES
 *              if that mark fails                    mark, UNLOCK, notify; YES
 *              without a mark                        UNLOCK, notify; YES
 *              if we know that the lock is lost      INSPECT, perhaps mark; NO
 *
 * pg_request_begin() picks the first message. lock_reply.c and row_reply.c read each reply, and
 * pick the next message or the outcome. The table leaves out most errors, which end a request with
 * UNSURE. Four more things can change a chain:
 *
 * - A follower that remembers its last NO may send a cheaper poll in place of its INSPECT or TRY
 *   (poll.h). If nothing has changed, that ends the request. Otherwise the real message follows.
 * - If the second connection has been idle, the pool checks it with SELECT 1 before a message about
 *   the row (pool.c).
 * - On a slow link, a mint or a raise may get a fresh PROBE beside it: needs_new_probe(). There, a
 *   PROBE that leaves after its raise also commits, so that the lease can count from it.
 * - On a slow link, a renewal can't wait behind another election's message. So send.c adds an
 *   "extra probe" for each other lock that we hold. It can answer a renewal that is queued while
 *   that message is in flight.
 *
 * A reply may outlive its request. Suppose that A's TRY times out, and A queues its next acquire.
 * Then the old reply arrives, and says that A has the lock. If A ignored it, A would keep everybody
 * out without knowing. So:
 *
 *  1. A reply on the lease connection first updates `grant.held`. Only then does it look for a
 *     request that waits for it.
 *  2. A queued message is checked again when it is sent: action_to_send(). A's second TRY becomes a
 *     PROBE, or an INSPECT if it has another nonce.
 *  3. A mint whose request has ended gives us no token. If the acquire is repeated, it mints again.
 */
#include "base/minmax.h"
#include "store/postgres/election/request_parts.h"

#include <assert.h>

/* --- Choosing the messages -------------------------------------------------------------------- */

struct pg_decision pg_queue_lock(struct pg_op *op, enum pg_lock_action action) {
    assert(op->stage != PG_STAGE_LOCK_QUEUED);
    op->stage = PG_STAGE_LOCK_QUEUED;
    op->probe = PG_PROBE_NONE;
    op->lock_action = action;
    return (struct pg_decision){.next = PG_NEXT_WAIT};
}

struct pg_decision pg_queue_row(struct pg_op *op, enum pg_row_action action) {
    assert(op->stage != PG_STAGE_LOCK_QUEUED);
    op->stage = PG_STAGE_ROW_QUEUED;
    op->row_action = action;
    return (struct pg_decision){.next = PG_NEXT_WAIT};
}

struct pg_decision pg_unlock_and_fail(struct pg_op *op, const char *text) {
    op->fails_after_unlock = true;
    pg_copy_line(op->text, sizeof op->text, text);
    return pg_queue_lock(op, PG_UNLOCK);
}

/* Queues what a renewal or a repeated acquire needs from the row. False if it needs nothing. Only a
 * write can start a lease, see shortcuts_extend_lease(). */
static bool queue_row_if_needed(struct pg_election *election) {
    struct pg_op *op = &election->op;
    const struct pg_options *options = election->params->options;
    if (op->request.op == OP_RENEW && op->request.raise_token) {
        pg_queue_row(op, PG_ROW_RAISE);
    } else if (op->request.op == OP_ACQUIRE || op->request.touch) {
        pg_queue_row(op, PG_ROW_TOUCH);
    } else if (options->transaction) {
        pg_queue_row(op, PG_ROW_READ);
    }
    return op->stage == PG_STAGE_ROW_QUEUED;
}

void pg_request_begin(struct pg_election *election) {
    struct pg_op *op = &election->op;
    bool ours = pg_owns_grant(election);
    assert(op->stage == PG_STAGE_IDLE);
    if (ours && election->grant.minted && op->request.op != OP_RELEASE &&
        queue_row_if_needed(election)) {
        op->probe = PG_PROBE_QUEUED;
        return;
    }
    switch (op->request.op) {
    case OP_ACQUIRE:
        pg_queue_lock(op, ours                                        ? PG_PROBE
                          : !election->grant.held && op->request.take ? PG_TRY
                                                                      : PG_INSPECT);
        break;
    case OP_RENEW:
        pg_queue_lock(op, ours ? PG_PROBE : PG_INSPECT);
        break;
    case OP_RELEASE:
        if (ours && !election->mark_failed && op->request.clean && op->request.token != 0 &&
            op->request.server[0] != '\0') {
            /* After the lease, the link may be too slow for one more round trip. */
            pg_queue_row(op, op->request.late ? PG_ROW_MARK : PG_ROW_ANNOUNCE);
        } else {
            pg_queue_lock(op, ours ? PG_UNLOCK : PG_INSPECT);
        }
        break;
    case OP_NONE:
    case OP_RECORDS:
    case OP_LOCKS:
        abort(); /* not about the lock */
    }
}

void pg_request_reconnected(struct pg_op *op) {
    if (op->stage == PG_STAGE_LOCK_SENT) {
        op->stage = PG_STAGE_LOCK_QUEUED;
    }
}

/* --- Sending them ---------------------------------------------------------------------------- */

/* An earlier request may have got the lock after its timeout, when this one was already queued.
 * A second TRY would then give that lock to this request's nonce, which may be another. And a
 * release that only inspected would leave it held. */
static enum pg_lock_action action_to_send(const struct pg_election *election) {
    const struct pg_op *op = &election->op;
    bool wants_release = op->request.op == OP_RELEASE && op->lock_action == PG_INSPECT;
    if (!election->grant.held || (op->lock_action != PG_TRY && !wants_release)) {
        return op->lock_action;
    }
    if (!pg_owns_grant(election)) {
        return PG_INSPECT;
    }
    return wants_release ? PG_UNLOCK : PG_PROBE;
}

bool pg_request_needs_lease_connection(const struct pg_op *op) {
    return op->stage == PG_STAGE_LOCK_QUEUED ||
           (op->stage != PG_STAGE_IDLE && op->probe == PG_PROBE_QUEUED);
}

/* A lease counts from op.sent. That is the time of the request's first message, unless a later one
 * proves all that the lease needs. This function, pg_request_send_row() and
 * pg_probe_beside_row_replied() have those cases. */
struct pg_lock_part pg_request_send_lock(struct pg_election *election, struct instant now,
                                         int64_t round_trip_ns) {
    struct pg_op *op = &election->op;
    struct pg_lock_part part = {.name = &election->name,
                                .action = PG_PROBE,
                                .held = election->grant.held,
                                .holder_pid = election->cache.holder_pid};
    assert(pg_request_needs_lease_connection(op));
    election->checked_ns = now.boot_ns;
    memcpy(part.nonce, op->request.nonce, NONCE_BYTES);
    if (op->stage == PG_STAGE_LOCK_QUEUED) {
        part.action = action_to_send(election);
        part.commits = part.action == PG_PROBE && pg_probe_commits(election);
        op->stage = PG_STAGE_LOCK_SENT;
    } else {
        /* This probe may have waited a round trip behind another election's message. A lease that
         * counted from the raise would then end before the next renewal could get its reply.
         * But a probe that leaves before the raise is replaced, and its commit would delay the
         * next. */
        part.commits = op->request.raise_token && op->stage != PG_STAGE_ROW_QUEUED &&
                       pg_probe_commits(election) && pg_is_slow(election->params, round_trip_ns);
        op->probe = PG_PROBE_SENT;
        op->probe_sent = now;
    }
    if (op->sent.boot_ns == 0 || part.action == PG_TRY) { /* a poll before a try proved nothing */
        op->sent = now;
    }
    return part;
}

/* Whether too little might be left of a lease that counts from before this message for the row. */
static bool needs_new_probe(const struct pg_election *election, struct instant now,
                            int64_t round_trip_ns) {
    const struct pg_op *op = &election->op;
    int64_t waited_ns = now.boot_ns - op->sent.boot_ns;
    if (op->row_action == PG_ROW_RAISE && !pg_renewals_need_row(election->params)) {
        return waited_ns > 0 && pg_is_slow(election->params, max_i64(waited_ns, round_trip_ns));
    }
    return op->row_action == PG_ROW_MINT && pg_is_slow(election->params, waited_ns);
}

struct pg_row_part pg_request_send_row(struct pg_election *election, struct instant now,
                                       int64_t round_trip_ns) {
    struct pg_op *op = &election->op;
    const struct store_request *request = &op->request;
    assert(op->stage == PG_STAGE_ROW_QUEUED);
    op->stage = PG_STAGE_ROW_SENT;
    op->row_sent_ns = now.boot_ns;
    if (op->sent.boot_ns == 0) {
        op->sent = now;
    }
    if (op->row_action == PG_ROW_MINT || op->row_action == PG_ROW_RAISE ||
        op->row_action == PG_ROW_TOUCH) {
        op->wrote = now;
    }
    if (needs_new_probe(election, now, round_trip_ns)) {
        op->sent = now;
        op->probe = PG_PROBE_QUEUED;
    }
    if (request->op == OP_RELEASE && request->patience_ns > 0) {
        /* A commit that hangs must not keep the lock: the next attempt releases without a mark. */
        int64_t patience_ns = 2 * request->patience_ns;
        if (request->late) { /* to outlast a stall that the session survives */
            patience_ns += request->patience_ns;
        }
        op->deadline_ns = min_i64(op->called.boot_ns + request->timeout_ns,
                                  now.boot_ns + patience_ns + 4 * round_trip_ns);
    }
    /* A notification of a clean release ends the followers' courtesy, so it needs the mark. */
    struct pg_row_part part = {.name = &election->name,
                               .seen_token = request->seen_token,
                               .token = op->row_action == PG_ROW_MARK ? request->token
                                                                      : election->grant.token,
                               .server = request->server,
                               .late = request->late,
                               .clean = election->grant.marked};
    format_hex(request->nonce, NONCE_BYTES, part.nonce);
    return part;
}

/* --- Ending a request ------------------------------------------------------------------------ */

struct pg_decision pg_row_confirmed(struct pg_election *election) {
    if (election->op.probe == PG_PROBE_NONE) {
        return pg_decide_yes(election);
    }
    election->op.stage = PG_STAGE_ROW_DONE;
    return (struct pg_decision){.next = PG_NEXT_WAIT};
}

/* The message for the row checks nonce and token, and may be changing them right now. So only the
 * lock counts here. If the probe's message is enough for a renewal, the lease counts from it, and
 * the row only adds the token. Otherwise it counts from before the row's commit. */
struct pg_decision pg_probe_beside_row_replied(struct pg_election *election, bool own,
                                               bool renews) {
    struct pg_op *op = &election->op;
    op->probe = PG_PROBE_NONE;
    if (!own) {
        return pg_decide_no(election, "the advisory lock is gone");
    }
    if (renews && !pg_renewals_need_row(election->params)) {
        op->sent = op->probe_sent;
    }
    return op->stage == PG_STAGE_ROW_DONE ? pg_decide_yes(election)
                                          : (struct pg_decision){.next = PG_NEXT_WAIT};
}

struct pg_decision pg_extra_probe_confirmed(struct pg_election *election, struct instant sent) {
    election->op.sent = sent;
    election->checked_ns = sent.boot_ns;
    return pg_decide_yes(election);
}

void pg_request_skip_sending_row(struct pg_op *op) {
    op->stage = PG_STAGE_ROW_SENT;
}

void pg_request_end(struct pg_op *op) {
    assert(op->stage != PG_STAGE_IDLE);
    op->stage = PG_STAGE_IDLE;
}
