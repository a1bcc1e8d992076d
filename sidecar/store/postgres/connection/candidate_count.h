#ifndef GAVEL_STORE_POSTGRES_CONNECTION_CANDIDATE_COUNT_H
#define GAVEL_STORE_POSTGRES_CONNECTION_CANDIDATE_COUNT_H

#include "store/postgres/connection/link.h"
#include "store/postgres/sql/sql.h"

/*
 * Counts the candidates, so that many followers cost the server little more than a few. Only the
 * load and the speed of a takeover depend on the count. This file does no I/O.
 *
 * Each message on a lease connection has a comment that stands for its set of elections, and
 * pg_stat_get_activity() shows the last message of each session. That needs no write and no lock.
 * It misses the sidecars of another role or with another set of elections.
 *
 *     candidates     followers poll                              the second connection
 *     up to eight    every 250 ms                                may stay open, see keep_open.h
 *     more           the four oldest sessions every 250 ms,      opens on demand
 *                    the rest less often as their number grows,
 *                    down to one poll in 3.3 s
 *     unknown        every 250 ms                                opens on demand
 *
 * The number is unknown with --pg-lock transaction, or without track_activities.
 *
 * In a large crowd, the oldest few sessions poll at the usual pace, so a crash is noticed no later.
 * But all delay their answer to a release, by a random time of up to 10 ms per candidate. If the
 * oldest always won, a rollout that replaces them first would move leadership at each step. The
 * delay is at most 1 s. That limit and the 3.3 s are for a ttl of 10 s, and scale with it.
 */
struct pg_candidate_count {
    char tag[40];       /* the comment; empty: this session neither counts nor is counted */
    int64_t candidates; /* with this one; 0: unknown */
    int64_t older;      /* those that connected before this one */
};

constexpr int64_t PG_POLL_NS = 250 * NS_PER_MS; /* the usual time between a follower's polls */

void pg_candidate_count_init(struct pg_candidate_count *candidates, const struct pg_params *params);
/* Adds the count to a message that reads the server's facts anyway. */
void pg_candidate_count_add(const struct pg_candidate_count *candidates, struct pg_sql *sql,
                            const struct pg_peer *peer, enum pg_depth depth);
/* Takes the count from a reply, if it has one. */
void pg_candidate_count_read(struct pg_candidate_count *candidates, const struct pg_reply *reply);
/* Whether the candidates are known to be so few that each may keep its second connection open. */
[[nodiscard]] bool pg_candidate_count_is_small(const struct pg_candidate_count *candidates);
/* The time between this follower's polls. 0: the usual one. */
int64_t pg_candidate_count_poll_ns(const struct pg_candidate_count *candidates);
/* The longest time by which this follower delays its answer to a release. */
int64_t pg_candidate_count_delay_max_ns(const struct pg_candidate_count *candidates,
                                        int64_t ttl_ns);

#endif
