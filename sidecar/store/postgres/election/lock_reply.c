/*
 * Reads an election's part of a reply on the lease connection. request.c lists the messages.
 *
 * Only this file decides whether we hold the lock (`grant.held`). It does that first, because the
 * request that sent the message may have timed out since. If a request still waits, it then gets
 * its next message or its outcome.
 *
 * Before a successful reply gets here, receive.c has checked its session and its server. The
 * exception is a poll below PG_DEPTH_SERVER, which doesn't read those facts. It can only repeat a
 * NO.
 */
#include "base/clock.h"
#include "base/text.h"
#include "store/postgres/election/request_parts.h"

#include <assert.h>
#include <stdio.h>

static struct pg_decision disconnect(const char *text) {
    struct pg_decision decision = {.next = PG_NEXT_DISCONNECT};
    snprintf(decision.text, sizeof decision.text, "%s", text);
    return decision;
}

struct pg_decision pg_request_polled(struct pg_election *election, enum pg_depth depth,
                                     const struct pg_reply *reply, size_t i) {
    struct pg_op *op = &election->op;
    bool same = pg_poll_confirms(&election->cache, depth, reply, i, clock_now().boot_ns);
    if (op->stage != PG_STAGE_LOCK_SENT) {
        return (struct pg_decision){.next = PG_NEXT_WAIT};
    }
    if (!same) {
        return pg_queue_lock(op, op->lock_action);
    }
    struct pg_decision decision = {.next = PG_NEXT_REPLY, .event = election->cache.answer};
    decision.event.reply.sent = op->sent;
    return decision;
}

static bool awaits_probe(const struct pg_op *op) {
    return op->stage != PG_STAGE_IDLE && op->probe == PG_PROBE_SENT;
}

static bool row_matches_name(const struct pg_election *election, const PGresult *keys, int row) {
    return strcmp(pg_value(keys, row, "namespace"), election->name.namespace_) == 0 &&
           strcmp(pg_value(keys, row, "name"), election->name.name) == 0;
}

static struct pg_decision key_collision(const struct pg_election *election, const char *namespace_,
                                        const char *name) {
    char text[PG_TEXT_MAX];
    text_format(text, sizeof text,
                "advisory lock %s already belongs to %s/%s in the table: use another "
                "name or --pg-key",
                election->name.key.text, namespace_, name);
    return pg_decide_unsure(REASON_STORE_REFUSED, text);
}

/* Records the result of a try. The lock counts as held only with `own`, which normally comes from
 * pg_locks. "null" means that we already held it, from an attempt that ended in an error. */
static void record_try(struct pg_election *election, const struct pg_lock_part *part,
                       const char *returned, bool own) {
    assert(part->action == PG_TRY);
    memset(&election->grant, 0, sizeof election->grant);
    election->mark_failed = false;
    election->grant.held = own && strcmp(returned, "f") != 0;
    memcpy(election->grant.nonce, part->nonce, NONCE_BYTES);
}

/* For a renewal whose probe has found the lock, and which needs nothing from the pool. */
static struct pg_decision after_probe(struct pg_election *election, struct pg_key_reply reply) {
    if (!election->grant.minted) {
        return pg_decide_no(election, "the lease has no token");
    }
    assert(!pg_renewals_need_row(election->params));
    if (!pg_row_matches_grant(election, pg_value(reply.keys, reply.row, "nonce"),
                              pg_value(reply.keys, reply.row, "token"))) {
        return pg_decide_no(election, "the table has a later grant, or no record of this one");
    }
    return reply.not_renewed != nullptr ? pg_decide_unsure(REASON_STORE_REFUSED, reply.not_renewed)
                                        : pg_decide_yes(election);
}

static struct pg_decision after_acquire(struct pg_election *election,
                                        const struct pg_lock_part *part, const char *returned,
                                        struct pg_key_reply reply) {
    struct pg_op *op = &election->op;
    if (part->action == PG_TRY && strcmp(returned, "f") == 0) {
        if (election->params->options->transaction) {
            return pg_queue_lock(op, PG_INSPECT); /* read the row, then end the transaction */
        }
        return pg_decide_with_holder(election, reply.keys, reply.row);
    }
    if (part->action == PG_TRY && !election->grant.held) {
        return disconnect("the server granted the advisory lock, but pg_locks does not have it");
    }
    if (part->action == PG_INSPECT) {
        return pg_decide_with_holder(election, reply.keys, reply.row);
    }
    assert(!election->grant.minted); /* with a token, pg_request_begin() has queued a touch */
    return pg_queue_row(op, PG_ROW_MINT);
}

static struct pg_decision after_unlock(struct pg_election *election, bool good) {
    struct pg_op *op = &election->op;
    assert(op->stage == PG_STAGE_LOCK_SENT);
    if (!good) {
        return disconnect("the advisory lock was released, but is still there");
    }
    if (op->fails_after_unlock) {
        return pg_decide_unsure(REASON_STORE_REFUSED, op->text);
    }
    /* After a late mark, we may want the lock back. A notification would wake the followers, and
     * we would have to wait for it behind the commits of our other elections. */
    bool late_mark = op->request.late && election->grant.marked;
    return late_mark ? pg_decide_released(op) : pg_queue_row(op, PG_ROW_NOTIFY);
}

static struct pg_decision release_without_lock(struct pg_election *election, const PGresult *keys,
                                               int row) {
    struct pg_op *op = &election->op;
    char nonce[2 * NONCE_BYTES + 1];
    format_hex(op->request.nonce, NONCE_BYTES, nonce);
    bool ours = strcmp(nonce, pg_value(keys, row, "nonce")) == 0;
    if (ours && op->request.clean && !op->request.late && op->request.token != 0) {
        /* The lock was lost with its connection, but the mark is still valid. */
        return pg_queue_row(op, PG_ROW_MARK);
    }
    return pg_decide_no(election, "");
}

struct pg_decision pg_request_lock_replied(struct pg_election *election,
                                           const struct pg_lock_part *part, const char *returned,
                                           struct pg_key_reply reply) {
    const PGresult *keys = reply.keys;
    int row = reply.row;
    bool own = strcmp(pg_value(keys, row, "own"), "1") == 0;
    bool awaited = election->op.stage == PG_STAGE_LOCK_SENT;
    if (part->action == PG_TRY) {
        record_try(election, part, returned, own);
    } else if (!own && (part->action == PG_PROBE ||
                        (part->action == PG_UNLOCK && strcmp(returned, "t") == 0))) {
        election->grant.held = false;
    }
    if (awaits_probe(&election->op)) {
        return pg_probe_beside_row_replied(election, own, reply.not_renewed == nullptr);
    }
    if (!awaited) {
        return (struct pg_decision){.next = PG_NEXT_WAIT};
    }
    if (part->action == PG_UNLOCK) {
        return after_unlock(election, !election->grant.held && !own);
    }
    if (part->action == PG_INSPECT && own && !election->grant.held &&
        !election->params->options->transaction) {
        /* An error does not undo a session lock, and this sidecar may never try again. */
        return pg_unlock_and_fail(&election->op,
                                  "released an advisory lock that a failed statement had left");
    }
    if (pg_has_row(keys, row) && !row_matches_name(election, keys, row)) {
        if (election->grant.held) {
            return pg_unlock_and_fail(
                &election->op, "its advisory lock belongs to another election in the table: change "
                               "--pg-key");
        }
        return key_collision(election, pg_value(keys, row, "namespace"),
                             pg_value(keys, row, "name"));
    }
    if (part->action == PG_PROBE && !own) {
        return pg_decide_no(election, "the advisory lock is gone");
    }
    if (election->op.request.op == OP_ACQUIRE) {
        return after_acquire(election, part, returned, reply);
    }
    if (election->op.request.op == OP_RELEASE) {
        return release_without_lock(election, keys, row);
    }
    if (part->action == PG_PROBE) {
        return after_probe(election, reply);
    }
    return pg_decide_with_holder(election, keys, row);
}

struct pg_decision pg_request_extra_probe_replied(struct pg_election *election, struct instant sent,
                                                  struct pg_key_reply reply) {
    const PGresult *keys = reply.keys;
    int row = reply.row;
    const struct pg_op *op = &election->op;
    bool renews = op->stage == PG_STAGE_LOCK_QUEUED && op->request.op == OP_RENEW &&
                  !op->request.raise_token && pg_owns_grant(election) && election->grant.minted;
    /* The row may be older than our token. So bad news is left to the renewal's own probe. */
    if (!renews || reply.not_renewed != nullptr || strcmp(pg_value(keys, row, "own"), "1") != 0 ||
        !row_matches_name(election, keys, row) ||
        !pg_row_matches_grant(election, pg_value(keys, row, "nonce"),
                              pg_value(keys, row, "token"))) {
        return (struct pg_decision){.next = PG_NEXT_WAIT};
    }
    return pg_extra_probe_confirmed(election, sent);
}

struct pg_decision pg_request_lock_failed(struct pg_election *election,
                                          const struct pg_lock_part *part, const char *returned,
                                          const struct pg_reply *reply) {
    bool awaited = election->op.stage == PG_STAGE_LOCK_SENT || awaits_probe(&election->op);
    enum election_reason reason = pg_failure_reason(reply->failure);
    if (part->action == PG_TRY && strcmp(returned, "t") == 0) {
        record_try(election, part, returned, true); /* it may be held, so release it */
        if (awaited) {
            return pg_unlock_and_fail(&election->op, reply->text);
        }
    }
    if (part->action == PG_UNLOCK && strcmp(returned, "t") == 0) {
        election->grant.held = false;
    }
    if (!awaited) {
        return (struct pg_decision){.next = PG_NEXT_WAIT};
    }
    return pg_decide_unsure(reason,
                            election->op.fails_after_unlock ? election->op.text : reply->text);
}

void pg_request_lock_lost(struct pg_election *election) {
    election->grant.held = false;
}
