#ifndef GAVEL_STORE_POSTGRES_ELECTION_REQUEST_PARTS_H
#define GAVEL_STORE_POSTGRES_ELECTION_REQUEST_PARTS_H

#include "base/parse.h"
#include "store/postgres/election/request.h"

#include <stdlib.h>
#include <string.h>

/* Shared by the files that implement request.h. */

constexpr int PG_TTL_MAX_MS = 3600000; /* the longest --ttl */

/* Whether we hold the lock, and for the nonce of this request. */
[[nodiscard]] static inline bool pg_owns_grant(const struct pg_election *election) {
    return election->grant.held &&
           memcmp(election->grant.nonce, election->op.request.nonce, NONCE_BYTES) == 0;
}

static inline uint64_t pg_parse_number(const char *text) {
    return strtoull(text, nullptr, 10);
}

/* Parses a ttl from the table, which others can write to. Returns 0 if it is not a valid ttl. */
static inline int64_t pg_parse_ttl(const char *text) {
    uint64_t ms = pg_parse_number(text);
    return ms <= PG_TTL_MAX_MS ? (int64_t)ms * NS_PER_MS : 0;
}

[[nodiscard]] static inline bool pg_has_row(const PGresult *keys, int row) {
    return pg_value(keys, row, "nonce")[0] != '\0';
}

/* Whether the row still belongs to this grant. */
[[nodiscard]] static inline bool pg_row_matches_grant(const struct pg_election *election,
                                                      const char *nonce, const char *token) {
    char own[2 * NONCE_BYTES + 1];
    format_hex(election->grant.nonce, NONCE_BYTES, own);
    return strcmp(nonce, own) == 0 && pg_parse_number(token) == election->grant.token;
}

/* request.c */
/* These two queue the next message, and return PG_NEXT_WAIT. */
struct pg_decision pg_queue_lock(struct pg_op *op, enum pg_lock_action action);
struct pg_decision pg_queue_row(struct pg_op *op, enum pg_row_action action);
/* Releases the lock before reporting the error: a grant without a token must not keep it. */
struct pg_decision pg_unlock_and_fail(struct pg_op *op, const char *text);
/* If a probe runs beside the message for the row, the later of these two says YES. `own`: the probe
 * has found the lock. `renews`: its message has committed, or renewals only read. */
struct pg_decision pg_row_confirmed(struct pg_election *election);
struct pg_decision pg_probe_beside_row_replied(struct pg_election *election, bool own, bool renews);
/* Says YES to a renewal that is still queued. The probe left at `sent`. */
struct pg_decision pg_extra_probe_confirmed(struct pg_election *election, struct instant sent);

/* decision.c */
struct pg_decision pg_decide(const struct pg_op *op, enum outcome outcome);
struct pg_decision pg_decide_yes(const struct pg_election *election);
struct pg_decision pg_decide_released(const struct pg_op *op);
struct pg_decision pg_decide_no(const struct pg_election *election, const char *text);
struct pg_decision pg_decide_unsure(enum election_reason reason, const char *text);

/* holder.c */
/* Reports the holder of the lock, and what the record says. */
struct pg_decision pg_decide_with_holder(struct pg_election *election, const PGresult *keys,
                                         int row);

#endif
