/*
 * Makes the NO for a request that doesn't have the lock. It says whether the lock is free, who has
 * it, and what its row contains. poll.c remembers it, and election/shortcuts.c takes notes from it.
 *
 * The row names the holder only if its backend is the one that has the lock. Suppose that B has
 * just got the lock, and has not minted yet. The row still names A, so we report a holder without a
 * name. If that lasts, it is probably no sidecar of this election: report_foreign_holder().
 */
#include "base/clock.h"
#include "base/minmax.h"
#include "base/text.h"
#include "store/postgres/election/request_parts.h"
#include "store/postgres/election/row_parse.h"

#include <stdio.h>

/* How long a sidecar may hold the lock before its row names it. After that, the holder is reported
 * as foreign. */
constexpr int64_t MINT_TIME_MAX_NS = 2 * NS_PER_S;
/* A session with a sidecar's name gets this many ttls for that, because it may be far away. */
constexpr int SLOW_MINT_TTLS = 3;

static void name_session(struct store_reply *reply, int pid) {
    snprintf(reply->holder, sizeof reply->holder, "session-%d", pid);
}

/* The lock's holder does not match the row. With --pg-key that is expected: the option exists to
 * share the lock with other programs, and they write no row. */
static void report_foreign_holder(struct pg_election *election, int pid, const char *application,
                                  struct store_event *event) {
    int64_t now_ns = clock_now().boot_ns;
    if (election->foreign_pid != pid) {
        election->foreign_pid = pid;
        election->foreign_since_ns = now_ns;
    }
    bool sidecar = strncmp(application, PG_APPLICATION, strlen(PG_APPLICATION)) == 0;
    bool hashed = election->params->options->key.form == PG_KEY_HASH;
    if (!sidecar && !hashed) {
        event->reply.other_program = true;
        name_session(&event->reply, pid);
        return;
    }
    int64_t slow_ns = sidecar ? SLOW_MINT_TTLS * election->params->setup->ttl_ns : 0;
    if (now_ns - election->foreign_since_ns < max_i64(MINT_TIME_MAX_NS, slow_ns)) {
        return;
    }
    event->reply.reason = REASON_FOREIGN_VALUE;
    name_session(&event->reply, pid);
    text_format(event->text, sizeof event->text,
                "advisory lock %s is held by backend %d (%s), not a sidecar of this "
                "election; if it is a gavel with another --pg-schema, give each its own %s, "
                "because schemas share their locks. Otherwise: SELECT pg_terminate_backend(%d); "
                "if you use Pgpool, only through it",
                election->name.key.text, pid, application[0] != '\0' ? application : "unknown",
                hashed ? "--namespace" : "--pg-key", pid);
}

struct pg_decision pg_decide_with_holder(struct pg_election *election, const PGresult *keys,
                                         int row) {
    struct pg_decision decision = pg_decide(&election->op, OUTCOME_NO);
    struct store_reply *reply = &decision.event.reply;
    int pid = (int)strtol(pg_value(keys, row, "other"), nullptr, 10);
    reply->reason = REASON_HELD_BY_OTHER;
    reply->held = pid > 0 || election->grant.held;
    if (pg_has_row(keys, row)) {
        reply->token = pg_parse_number(pg_value(keys, row, "token"));
        reply->longest_ttl_ns = pg_parse_ttl(pg_value(keys, row, "longest_ttl_ms"));
    }
    if (election->grant.held) {
        /* An earlier request of ours got it after its timeout. */
        reply->holder_nonce_known = true;
        memcpy(reply->holder_nonce, election->grant.nonce, NONCE_BYTES);
        pg_copy_line(reply->holder, sizeof reply->holder, election->params->setup->identity);
        reply->held_since_ms = election->grant.granted_ms;
    } else if (pid > 0 && (int)strtol(pg_value(keys, row, "backend"), nullptr, 10) == pid) {
        election->foreign_pid = 0;
        const char *nonce = pg_value(keys, row, "nonce");
        reply->holder_nonce_known =
            parse_hex(nonce, strlen(nonce), reply->holder_nonce, NONCE_BYTES);
        pg_copy_line(reply->holder, sizeof reply->holder, pg_value(keys, row, "holder"));
        reply->held_since_ms = strtoll(pg_value(keys, row, "granted_ms"), nullptr, 10);
    } else if (pid > 0) {
        report_foreign_holder(election, pid, pg_value(keys, row, "application"), &decision.event);
    } else {
        election->foreign_pid = 0;
    }
    if (reply->reason != REASON_FOREIGN_VALUE && strcmp(pg_value(keys, row, "own"), "0") == 0) {
        reply->row = pg_row_parse(keys, row);
        reply->activity = pg_row_parse_stamp(keys, row).activity;
    }
    if (election->op.request.op == OP_RENEW) {
        reply->reason = REASON_RENEWAL_REFUSED;
    } else if (!election->grant.held) {
        pg_poll_remember(&election->cache, &decision.event, keys, row, clock_now().boot_ns);
    }
    return decision;
}
