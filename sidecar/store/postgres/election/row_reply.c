/*
 * Reads a reply about an election's row, from the second connection. request.c lists the messages.
 *
 * The candidate gets a YES for a new token only once its write has committed, and with
 * --pg-synchronous true only if a standby confirms it. If that fails, the outcome depends on what
 * the message was for:
 *
 *     mint                  We unlock, so that another replica can try. Then the outcome is UNSURE.
 *     raise, touch, read    We keep the lock. The outcome is NO if the row has another grant or is
 *                           gone, and otherwise UNSURE. refuse_other_key() is the exception.
 *     mark                  The release goes on without it. If the lock is lost already, and now
 *                           this connection too, it is UNSURE, so that it can try again.
 *     announce, notify      They only save time, so the release goes on. But if the connection was
 *                           lost during the announcement, we skip the mark.
 */
#include "base/log.h"
#include "base/text.h"
#include "store/postgres/connection/commit.h"
#include "store/postgres/election/request_parts.h"
#include "store/postgres/election/row_parse.h"

static enum prior_doubt parse_prior(const char *prior) {
    static const struct {
        const char *name;
        enum prior_doubt doubt;
    } doubts[] = {{"clean", DOUBT_NONE},
                  {"other-server", DOUBT_OTHER_SERVER},
                  {"unknown-server", DOUBT_UNKNOWN_SERVER},
                  {"token-behind", DOUBT_TOKEN_BEHIND},
                  {"unclean", DOUBT_UNCLEAN}};
    for (size_t i = 0; i < sizeof doubts / sizeof doubts[0]; i++) {
        if (strcmp(doubts[i].name, prior) == 0) {
            return doubts[i].doubt;
        }
    }
    return DOUBT_NO_RECORD;
}

/* NULL: it is seen. */
static const char *why_lock_is_unseen(const PGresult *row) {
    if (!pg_is_true(pg_value(row, 0, "here"))) {
        return "the second connection does not see the lease: the connections reach different "
               "servers";
    }
    return pg_is_true(pg_value(row, 0, "held"))
               ? nullptr
               : "the second connection does not see the lease: it was lost";
}

/* Explains why the statement changed no row, from the row read after it. */
static const char *why_not_written(const struct pg_reply *reply,
                                   const struct pg_election *election) {
    const PGresult *row = pg_find_result(reply, "row");
    const PGresult *standbys = pg_find_result(reply, "standbys");
    if (standbys != nullptr && !pg_is_synchronous(standbys)) {
        return pg_no_standby;
    }
    if (row != nullptr && PQntuples(row) == 1) {
        if (strcmp(pg_value(row, 0, "row"), election->name.namespace_) != 0 ||
            strcmp(pg_value(row, 0, "name"), election->name.name) != 0) {
            return "its advisory lock belongs to another election in the table: change "
                   "--pg-key of one of them";
        }
        const char *unseen = why_lock_is_unseen(row);
        return unseen != nullptr ? unseen : "no token was issued: it would exceed 10^14";
    }
    return "no token was issued: it would exceed 10^14, or the second connection "
           "does not see the lease";
}

static struct pg_decision reply_not_committed(const struct pg_reply *reply) {
    bool lost = reply->failed && reply->failure == PG_FAILURE_LOST;
    return pg_decide_unsure(lost ? REASON_STORE_UNREACHABLE : REASON_STORE_REFUSED,
                            pg_why_not_committed(reply));
}

/* Also a raise gives up the lock, because its wait has to start again after the other's grant. */
static struct pg_decision refuse_other_key(struct pg_election *election, const PGresult *other) {
    char text[PG_TEXT_MAX];
    text_format(text, sizeof text,
                "%s holds this election with the key %s, but this replica uses %s: "
                "give all replicas the same --pg-key",
                pg_value(other, 0, "holder"), pg_value(other, 0, "other_key"),
                election->name.key.text);
    return pg_unlock_and_fail(&election->op, text);
}

static bool lacks_standby(const struct pg_election *election, const PGresult *written) {
    return election->params->needs_standby && !pg_is_synchronous(written);
}

static struct pg_decision after_mint(struct pg_election *election, const struct pg_reply *reply) {
    const PGresult *result = pg_find_result(reply, "minted");
    if (!pg_is_committed(reply)) {
        return pg_unlock_and_fail(&election->op, pg_why_not_committed(reply));
    }
    if (result == nullptr || PQntuples(result) != 1) {
        return pg_unlock_and_fail(&election->op, why_not_written(reply, election));
    }
    if (lacks_standby(election, result)) {
        return pg_unlock_and_fail(&election->op, pg_no_standby);
    }
    struct pg_grant *grant = &election->grant;
    election->op.replaced = pg_row_parse(pg_find_result(reply, "previous"), 0);
    grant->minted = true;
    grant->token = pg_parse_number(pg_value(result, 0, "minted"));
    grant->revision = pg_row_parse_stamp(result, 0).revision;
    grant->doubt = parse_prior(pg_value(result, 0, "prior"));
    grant->prior = grant->doubt == DOUBT_NONE ? PRIOR_CLEAN : PRIOR_NONE;
    grant->longest_ttl_ns = pg_parse_ttl(pg_value(result, 0, "longest_ttl_ms"));
    grant->granted_ms = strtoll(pg_value(result, 0, "granted_ms"), nullptr, 10);
    return pg_row_confirmed(election);
}

static struct pg_decision after_raise(struct pg_election *election, const struct pg_reply *reply) {
    const PGresult *result = pg_find_result(reply, "raised");
    const PGresult *row = pg_find_result(reply, "row");
    char nonce[2 * NONCE_BYTES + 1];
    if (!pg_is_committed(reply)) {
        return reply_not_committed(reply);
    }
    if (result != nullptr && PQntuples(result) == 1) {
        /* The row has this token even if no standby confirms it. We keep the lock, and a later
         * touch or read compares the row with `grant.token`. */
        election->grant.token = pg_parse_number(pg_value(result, 0, "raised"));
        election->grant.revision = pg_row_parse_stamp(result, 0).revision;
        return lacks_standby(election, result)
                   ? pg_decide_unsure(REASON_STORE_REFUSED, pg_no_standby)
                   : pg_row_confirmed(election);
    }
    format_hex(election->op.request.nonce, NONCE_BYTES, nonce);
    if (row != nullptr && strcmp(pg_value(row, 0, "nonce"), nonce) == 0) {
        return pg_decide_unsure(REASON_STORE_REFUSED, why_not_written(reply, election));
    }
    return pg_decide_no(election, "the table has a later grant, or no record of this one");
}

/* A touch or a read goes beside a PROBE on the lease connection. It confirms that the row still has
 * our grant, and that the second connection sees our lock. */
static struct pg_decision after_touch_or_read(struct pg_election *election,
                                              enum pg_row_action action,
                                              const struct pg_reply *reply) {
    const PGresult *row = pg_find_result(reply, "row");
    const PGresult *touched = pg_find_result(reply, "beaten");
    if (!pg_is_committed(reply) || row == nullptr) {
        return reply_not_committed(reply);
    }
    if (PQntuples(row) != 1 ||
        !pg_row_matches_grant(election, pg_value(row, 0, "nonce"), pg_value(row, 0, "token"))) {
        return pg_decide_no(election, "the table has a later grant, or no record of this one");
    }
    if (why_lock_is_unseen(row) != nullptr) {
        return pg_decide_unsure(REASON_STORE_REFUSED, why_lock_is_unseen(row));
    }
    if (action == PG_ROW_READ) {
        const char *why = pg_why_not_renewed(reply, election->params);
        return why != nullptr ? pg_decide_unsure(REASON_STORE_REFUSED, why)
                              : pg_row_confirmed(election);
    }
    if (PQntuples(touched) != 1) {
        return pg_decide_unsure(REASON_STORE_REFUSED,
                                "the server did not update the election's row");
    }
    election->grant.revision = pg_row_parse_stamp(touched, 0).revision;
    return lacks_standby(election, touched) ? pg_decide_unsure(REASON_STORE_REFUSED, pg_no_standby)
                                            : pg_row_confirmed(election);
}

void pg_request_mark_failed(struct pg_election *election, const char *why) {
    election->mark_failed = true;
    log_event(LOG_WARN, "no-clean-mark", LOG_TEXT("election", election->name.name),
              LOG_TEXT("why", why));
}

static struct pg_decision after_mark(struct pg_election *election, const struct pg_reply *reply) {
    const PGresult *result = pg_find_result(reply, "marked");
    if (!pg_is_committed(reply)) {
        pg_request_mark_failed(election, pg_why_not_committed(reply));
    } else if (result == nullptr || PQntuples(result) != 1) {
        const char *why = "the table has a later grant, or belongs to another server";
        if (election->op.request.late) {
            why = "the lease has expired, and the server no longer shows this grant";
        }
        pg_request_mark_failed(election, why);
    } else {
        election->grant.marked = true;
    }
    if (election->grant.held) {
        return pg_queue_lock(&election->op, PG_UNLOCK);
    }
    if (reply->failed && reply->failure == PG_FAILURE_LOST) {
        return reply_not_committed(reply); /* the next attempt may still write the mark */
    }
    return pg_decide_no(election, "");
}

struct pg_decision pg_request_row_replied(struct pg_election *election, enum pg_row_action action,
                                          const struct pg_reply *reply) {
    const PGresult *previous = pg_find_result(reply, "previous");
    /* A mint returns the grant that it replaces, unless that is our own. So if an earlier attempt
     * has committed, only its reply names the last holder. Keep that even if it comes too late. */
    if (PQntuples(previous) == 1) {
        election->grant.prior_token = pg_parse_number(pg_value(previous, 0, "previous"));
        pg_copy_line(election->grant.prior_holder, sizeof election->grant.prior_holder,
                     pg_value(previous, 0, "holder"));
    }
    if (election->op.stage != PG_STAGE_ROW_SENT) {
        return (struct pg_decision){.next = PG_NEXT_WAIT};
    }
    const PGresult *other = pg_find_result(reply, "other_key");
    if (PQntuples(other) == 1) {
        return refuse_other_key(election, other);
    }
    switch (action) {
    case PG_ROW_MINT:
        return after_mint(election, reply);
    case PG_ROW_RAISE:
        return after_raise(election, reply);
    case PG_ROW_ANNOUNCE:
        if (!reply->failed || reply->failure != PG_FAILURE_LOST) {
            return pg_queue_row(&election->op, PG_ROW_MARK);
        }
        return after_mark(election, reply);
    case PG_ROW_MARK:
        return after_mark(election, reply);
    case PG_ROW_TOUCH:
    case PG_ROW_READ:
        return after_touch_or_read(election, action, reply);
    case PG_ROW_NOTIFY:
        break;
    }
    /* Without the notification, followers find the free lock when they poll. */
    return pg_decide_released(&election->op);
}
