/*
 * Which record of a job a sidecar believes, above all after a failover. Only this file changes
 * struct recovery. The times are seconds for a ttl of 10 s, and all of them scale with it.
 *
 * A store can lose its last writes, or everything. Suppose that A has run a daily job at 02:00, and
 * B has read that. The store fails over to a server that still has yesterday's record. Then C,
 * which has just started, calls for 02:00. If all believed the store, the job would run twice.
 *
 *      0       C reads yesterday's record. It was written to another server, so C waits.
 *      0-3.3   A or B polls, finds an older record than it knows, and writes the run back.
 *    3.3-6.7   C's poll finds that run, and its caller gets "done".
 *     10       If nobody had written the run back, C would start the job now.
 *
 *  1. A sidecar believes the newest record that it has seen on any server: recovery_remember().
 *     That is the one with the greatest token, and of those the latest state: job_is_newer().
 *  2. If the store has an older record or none, the sidecar writes back the one that it believes:
 *     recovery_must_restore(). Instead of a server's mark, that copy has a new "loss mark", so that
 *     everybody notices the loss.
 *  3. A record that is missing, has a loss mark, or was written to another server may have had
 *     successors. This is a "doubt", and job_decide() starts nothing in its first 10 s, except with
 *     --mode efficiency. Another server, another mark or a failed request restarts that time:
 *     remember_doubt(). A new job looks like a lost one, so its first run starts 10 s late. It gets
 *     an empty record meanwhile, so that everybody who waits notices the next loss.
 *
 * The newest record isn't always right. A "claim" is the record of a new run, which is written
 * before that run starts, and so may never start. Its sidecar then takes it back with a "void"
 * record, which is a copy of the record before it that names the claim's token. Rule 1 has four
 * exceptions:
 *
 *      we believe               the store has                     we then believe
 *   a  a running record with    a record with a lower token that  the stored one, and forget
 *      another mark than this   was written to this server, and   all else:
 *      server's                 our history has neither token     recovery_drop_stray_claim()
 *   b  a claim that has not     the void record that names it     the void, or what we believed
 *      started here                                               before, if that is newer:
 *                                                                 drop_voided_claim()
 *   c  our own claim, which     another record, newer than the    the stored one:
 *      has not started          one that our claim replaced       recovery_yield_to_other_run()
 *   d  our own run, whose end   another running record with the   the stored one:
 *      has yet to be written    same token, for no earlier due    recovery_yield_to_same_token()
 *                               time
 *
 * Each reply goes through (a), then (b) or rule 1, and last (c) or (d). A damaged record changes no
 * belief, and counts as a failed request. If a job is forgotten when its token can't rise any
 * further, the sidecar that does it calls recovery_clear().
 *
 * This can't prevent every double run:
 *
 *  - Somebody who is left must have read what was lost, and reach the new server in time. If
 *    another replica's claim with a greater token gets there first, only (b) can bring the lost run
 *    back. That fails if the claim's sidecar restarts before it has taken the claim back.
 *  - If the server hides its identity, only those who had read a record notice that it is lost.
 *    There is always a doubt then, and the 10 s count from each call.
 *  - A sidecar that returns late with a lost run, or with a claim that (a) doesn't catch, writes it
 *    over a new run that looks older.
 */
#include "jobs/recovery.h"

#include "base/minmax.h"

#include <assert.h>
#include <string.h>

const struct job_record *recovery_believed(const struct recovery *recovery) {
    return recovery->known ? &recovery->newest : nullptr;
}

/* --- Each reply ------------------------------------------------------------------------------- */

/*
 * A run that looks silent may have beaten in a write that the store has lost. So each new sign of a
 * loss, like each failed request, also restarts the lease for which we watch that run.
 *
 * This has a price. If such faults come less than a lease apart, a dead run blocks the job until
 * they stop, and a call over HTTP may reach the end of its `wait`. For example, of three Redlock
 * nodes, one hides its identity, and another keeps dropping out. Each time it does, the replies
 * name no server, so the server's mark changes.
 */
static void remember_doubt(struct recovery *recovery, const struct job_record *stored,
                           uint32_t server_mark, int64_t sent_ns) {
    if (job_was_written_to(stored, server_mark)) {
        recovery->doubt_since_ns = 0;
        return;
    }
    uint64_t key = (uint64_t)server_mark << 32 | (stored != nullptr ? stored->mark : UINT32_MAX);
    if (recovery->doubt_since_ns == 0 || key != recovery->doubt_key || recovery->unanswered) {
        recovery->doubt_since_ns = sent_ns;
        recovery->doubt_key = key;
        recovery->still_since_ns = sent_ns;
    }
}

/* Whether `newest` is the last run that has started here. A void record has lost its run's id. */
static bool is_our_run(const struct recovery *recovery) {
    const struct job_record *newest = &recovery->newest;
    return newest->token == recovery->started_token &&
           (newest->state == JOB_VOID || strcmp(newest->id, recovery->started_id) == 0);
}

/*
 * Whether the newer record `stored` has a higher token than `newest`, or replaces our own run and
 * lacks its id, as another's claim or a void record does. A claim may be taken back later, so we
 * then keep `newest` in `run_before`.
 *
 * The invariant: `run_before` is empty (token 0), or the last state that we knew of a run or claim
 * before such a record replaced it in `newest`. A beat or an end leaves it alone. It holds one
 * record, so a second claim pushes out the run that the first has replaced.
 *
 *     recovery_remember()             sets it to `newest`, before it believes the next run
 *     recovery_yield_to_same_token()  sets it to our own run, with its end
 *     drop_voided_claim()             is its only reader, and empties it
 *
 * recovery_yield_to_other_run() leaves it alone, because the claim that it drops has never run.
 */
static bool is_next_run(const struct recovery *recovery, const struct job_record *stored) {
    bool replaces_ours = is_our_run(recovery) && strcmp(stored->id, recovery->started_id) != 0;
    return stored->token > recovery->newest.token || replaces_ours;
}

/* An earlier run's late success ends the repeats, and raises the beats so that its record is newer.
 * If we took that for a sign of life after a restart, we would not take our own run back. */
static bool is_late_success(const struct recovery *recovery, const struct job_record *stored) {
    return stored->token == recovery->newest.token && stored->state == JOB_RUNNING &&
           (stored->retries < recovery->newest.retries ||
            stored->success_ms != recovery->newest.success_ms);
}

static void believe(struct recovery *recovery, const struct job_record *stored,
                    uint32_t server_mark, int64_t sent_ns) {
    /* A change shows that the run is alive, unless it may be an old one: written back after a loss,
     * or unknown to the last server. */
    bool seen_alive =
        recovery->known && server_mark == recovery->server_mark &&
        !is_late_success(recovery, stored) &&
        (job_was_written_to(stored, server_mark) || stored->token == recovery->newest.token);
    recovery->alive_at_ns = seen_alive ? recovery->read_ns : 0;
    recovery->newest = *stored;
    recovery->known = true;
    recovery->still_since_ns = sent_ns;
}

/* While tokens are ahead of the clock, as with --token-floor, a claim may get the token of a run
 * that the store has lost. Taking that claim back must not cancel our run. */
static bool is_taken_back(const struct recovery *recovery, const struct job_record *stored) {
    return recovery->known && stored != nullptr && job_is_void_of(stored, recovery->newest.token) &&
           !is_our_run(recovery);
}

/* Exception (b). Suppose that we know a run that the store has lost, and read C's claim before we
 * can write that run back. If C takes its claim back, the void record lacks the lost run too. So we
 * return to that run. */
static void drop_voided_claim(struct recovery *recovery, const struct job_record *stored,
                              uint32_t server_mark, int64_t sent_ns) {
    if (job_is_newer(&recovery->run_before, stored)) {
        recovery->newest = recovery->run_before;
        recovery->alive_at_ns = 0;
        recovery->still_since_ns = sent_ns;
    } else {
        believe(recovery, stored, server_mark, sent_ns);
    }
    recovery->run_before.token = 0;
}

/*
 * Notices when we are about to write over a void record again, for put_off_restore() in step.c.
 * Here a "void" is one that is older than `newest`, but takes back a claim with a greater token.
 *
 *     the reply has                     voided_token  has_met_void  void_back_ns
 *     no void, and there is no doubt    0             false         0
 *     no void, during a doubt           0             stays         0
 *     a void, while !has_met_void       its claim's   true          0: we write over it at once
 *     the void of the last reply        stays         true          stays
 *     any other void                    its claim's   true          sent_ns: we leave it for a poll
 *
 * After a failed request, void_back_ns is 0 in each row.
 */
static void remember_void(struct recovery *recovery, const struct job_record *stored,
                          int64_t sent_ns) {
    uint64_t token = 0;
    if (stored != nullptr && job_is_newer(&recovery->newest, stored) &&
        job_claimed_token(stored) > recovery->newest.token) {
        token = job_claimed_token(stored);
    }
    if (token == 0 || recovery->unanswered) {
        recovery->void_back_ns = 0;
    } else if (recovery->has_met_void && token != recovery->voided_token) {
        recovery->void_back_ns = sent_ns;
    }
    recovery->voided_token = token;
    if (token != 0) {
        recovery->has_met_void = true;
    } else if (recovery->doubt_since_ns == 0) {
        recovery->has_met_void = false;
    }
}

void recovery_remember(struct recovery *recovery, const struct job_record *stored,
                       uint32_t server_mark, int64_t sent_ns) {
    assert(sent_ns >= recovery->read_ns);
    remember_doubt(recovery, stored, server_mark, sent_ns);
    if (is_taken_back(recovery, stored)) {
        drop_voided_claim(recovery, stored, server_mark, sent_ns);
    } else if (stored != nullptr && job_is_newer(stored, recovery_believed(recovery))) {
        if (is_next_run(recovery, stored)) {
            recovery->run_before = recovery->newest;
        }
        believe(recovery, stored, server_mark, sent_ns);
    } else if (recovery->unanswered || job_is_newer(recovery_believed(recovery), stored)) {
        recovery->still_since_ns = sent_ns; /* the run had no chance to beat */
    }
    remember_void(recovery, stored, sent_ns);
    recovery->read_ns = sent_ns;
    recovery->server_mark = server_mark;
    recovery->unanswered = false;
}

void recovery_no_answer(struct recovery *recovery) {
    recovery->unanswered = true;
}

void recovery_held_up(struct recovery *recovery, int64_t lost_ns, int64_t now_ns) {
    assert(lost_ns >= 0);
    recovery->still_since_ns = min_i64(recovery->still_since_ns + lost_ns, now_ns);
    if (recovery->doubt_since_ns != 0) {
        recovery->doubt_since_ns = min_i64(recovery->doubt_since_ns + lost_ns, now_ns);
    }
}

void recovery_started_here(struct recovery *recovery, uint64_t token,
                           const char id[JOB_ID_DIGITS + 1]) {
    recovery->started_token = token;
    memcpy(recovery->started_id, id, sizeof recovery->started_id);
}

void recovery_clear(struct recovery *recovery) {
    *recovery = (struct recovery){};
}

/* --- The other exceptions --------------------------------------------------------------------- */

/*
 * Exception (a). Suppose that writes wait for Redis replicas, and that A and B are cut off together
 * with the old master. The new master grants C a run. Later A writes a claim to the old master. No
 * Redis replica confirms it, so it never starts, but B reads it. When A and B reach the new master,
 * that claim has the greater token, and rule 2 would write it over C's run.
 *
 * Such a claim normally stays out of the history. So if the history has its token, we take it for a
 * run. If the history has the stored token, we take the stored record for an old one.
 *
 * With a further fault, two replicas can each leave a claim for one due time on a different master,
 * and each take the other's claim for a run. Both calls then get "done", and the job is
 * skipped. The simulator allows that: has_crossed_claims() in tests/sim/jobs/jobs_search.c.
 */
void recovery_drop_stray_claim(struct recovery *recovery, const struct job_record *stored,
                               uint32_t server_mark, const struct job_history *history) {
    const struct job_record *newest = &recovery->newest;
    bool other_server = job_was_written_to(stored, server_mark) && newest->mark != server_mark;
    if (other_server && newest->state == JOB_RUNNING && newest->token > stored->token &&
        !job_history_has(history, newest->token) && !job_history_has(history, stored->token)) {
        recovery_clear(recovery);
    }
}

/* Exception (c). In the example above, A knows that its claim has not started. So it lets C's run
 * count even where (a) doesn't apply, as after a second failover. B can't know that, and then
 * writes A's claim over C's run. */
void recovery_yield_to_other_run(struct recovery *recovery, const struct job_record *stored,
                                 const struct job_record *replaced) {
    assert(recovery->newest.state == JOB_RUNNING);
    if (job_is_newer(stored, replaced) && strcmp(stored->id, recovery->newest.id) != 0) {
        recovery->newest = *stored;
        recovery->alive_at_ns = 0;
    }
}

/* Exception (d). Suppose that the store has lost our run, and C's run has got the same token, which
 * can happen while tokens are ahead of the clock. Our end would be taken for the end of C's run,
 * and let a third run start beside it. So C's record stays, even if its run has yet to start,
 * unless that would make our due time look unserved. Our beats, or a copy of our run that another
 * sidecar writes back, can still replace it. */
void recovery_yield_to_same_token(struct recovery *recovery, const struct job_record *stored,
                                  const struct job_run *ended) {
    const struct job_record *ours = &recovery->newest;
    assert(ours->state == JOB_RUNNING && ours->token == ended->token);
    bool shares_token = stored->token == ours->token && strcmp(stored->id, ours->id) != 0;
    bool is_earlier = job_is_due_after(stored, ours->due_ms, ours->period_ms);
    if (shares_token && stored->state == JOB_RUNNING && !is_earlier) {
        /* The other claim may yet be taken back, as when its caller has gone. Its void record would
         * bring back the state before our run, and a late call would repeat our due time. So
         * drop_voided_claim() must be able to return to our run. */
        recovery->run_before = *ours;
        job_record_end(&recovery->run_before, ended);
        recovery->newest = *stored;
        recovery->alive_at_ns = 0;
        recovery->still_since_ns = recovery->read_ns;
    }
}

/* --- What follows from it --------------------------------------------------------------------- */

bool recovery_must_restore(const struct recovery *recovery, const struct job_record *stored,
                           uint32_t loss_mark, struct job_record *record) {
    *record = recovery->known ? recovery->newest : job_empty_record();
    record->mark = loss_mark;
    return job_is_newer(record, stored);
}

bool recovery_can_prevent_a_run(const struct recovery *recovery, int64_t now_ms) {
    const struct job_record *newest = &recovery->newest;
    int64_t age_ms = now_ms - newest->started_ms - JOB_CLOCK_ERROR_MS; /* by the slowest clock */
    /* Calls that name a due time go on until the next one, and some are later still. */
    int64_t called_ms = newest->named ? 2 * newest->period_ms : newest->period_ms / 2;
    return recovery->known && (newest->state == JOB_RUNNING || age_ms < called_ms);
}
