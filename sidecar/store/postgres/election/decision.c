/* Fills in the outcomes of a request. report.c adds the facts about the connection. */
#include "store/postgres/election/request_parts.h"

#include <assert.h>
#include <stdio.h>

struct pg_decision pg_decide(const struct pg_op *op, enum outcome outcome) {
    struct pg_decision decision = {.next = PG_NEXT_REPLY,
                                   .event = {.type = STORE_REPLY, .op = op->request.op}};
    decision.event.reply.outcome = outcome;
    decision.event.reply.sent = op->sent.boot_ns != 0 ? op->sent : op->called;
    decision.event.reply.expires_in_ns = -1;
    return decision;
}

struct pg_decision pg_decide_yes(const struct pg_election *election) {
    assert(election->grant.minted);
    struct pg_decision decision = pg_decide(&election->op, OUTCOME_YES);
    const struct pg_grant *grant = &election->grant;
    decision.event.reply.token = grant->token;
    decision.event.reply.revision = grant->revision;
    decision.event.reply.longest_ttl_ns = grant->longest_ttl_ns;
    decision.event.reply.prior = grant->prior;
    decision.event.reply.doubt = grant->doubt;
    decision.event.reply.held_since_ms = grant->granted_ms;
    decision.event.reply.wrote = election->op.wrote;
    if (election->op.request.op == OP_ACQUIRE) {
        decision.event.reply.row = election->op.replaced;
        decision.event.reply.prior_token = grant->prior_token;
        memcpy(decision.event.reply.holder, grant->prior_holder, sizeof grant->prior_holder);
    }
    return decision;
}

struct pg_decision pg_decide_released(const struct pg_op *op) {
    struct pg_decision decision = pg_decide(op, OUTCOME_YES);
    decision.event.reply.token = op->request.token;
    return decision;
}

struct pg_decision pg_decide_no(const struct pg_election *election, const char *text) {
    struct pg_decision decision = pg_decide(&election->op, OUTCOME_NO);
    decision.event.reply.reason = REASON_RENEWAL_REFUSED;
    snprintf(decision.event.text, sizeof decision.event.text, "%s", text);
    return decision;
}

struct pg_decision pg_decide_unsure(enum election_reason reason, const char *text) {
    struct pg_decision decision = {.next = PG_NEXT_UNSURE, .reason = reason};
    snprintf(decision.text, sizeof decision.text, "%s", text);
    return decision;
}
