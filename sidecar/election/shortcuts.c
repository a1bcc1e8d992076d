/*
 * Shorter waits, above all for a lock that belongs to a connection, as on PostgreSQL.
 *
 * Such a lock can end while its holder still leads. So without a clean mark, a new grant waits W
 * from the moment it gets the lock. Three kinds of note let that wait end sooner. The grant still
 * becomes pending, and leads only after it has raised its token while it holds the lock.
 *
 * The argument relies on three facts:
 *
 *  A. A lease lasts less than W. It counts from before a message that found the lock held, and
 *     that message was sent on the lock's connection.
 *  B. No grant leads before its mint has written the row, and each write gives the row a new
 *     revision. A write only succeeds if it finds that its sidecar holds the lock. All
 *     candidates must therefore use the same table.
 *  C. A mint locks the row before it reads the grant that it replaces. So it sees a write that was
 *     still committing. If an earlier holder writes after us, it finds our grant in the row, and
 *     can't lead without getting the lock again.
 *
 * The free note. We saw the lock free, so every lease of that time ends within W (A). A later lease
 * needs a new mint (B). If our mint replaces the revision that we saw, there was none (C). This
 * only holds on one server, because a failover can lose a mint.
 *
 * The silent note. We saw that the holder's connection carried no message for W, so its lease was
 * over (A), and so were all older ones. But the holder still had the lock, and may have woken up
 * since. Therefore holders promise that a probe, which leaves the row as it is, only extends a
 * lease that still runs by both clocks, and that anything else takes a write to the row. Again, our
 * mint would see that write. The store reports no activity for a holder that doesn't make this
 * promise.
 *
 * The own note, for a comeback. We led until we lost the connection, and wrote no clean mark. So
 * nobody else may lead before our old lease ends. If our next mint returns before that by both
 * clocks, nobody has led in between, even if a failover has lost a mint. We only have to wait until
 * our own answers have expired, and our application has stopped.
 *
 * On a standalone server, also of Redis, the own note has a second use, which needs no clock.
 * Whoever leads has written the record first (B). So if our next mint still finds our own last
 * write there, nobody else has led since, however long we were away. On PostgreSQL that takes the
 * revision, because a dump can bring back token and nonce. On Redis, the recorded end usually
 * reveals a copy from before our last renewal. Nothing reveals a later copy, or a restored snapshot
 * of the server's memory, so the promise rules those out. If we lose a comeback while it waits, its
 * grant leaves such a note too. Where a failover is possible, all this would be wrong: a master
 * that was replaced while it was frozen still has our record when it thaws.
 *
 * The late mark is not a note, but it also ends a wait. Our lease has expired, yet the statement
 * that writes the mark finds the lock on the session that got it for this grant. A grant never
 * takes the lock again once it is confirmed, so nobody else has held it in between, and nobody else
 * has led (B). The row alone would not show that, because it may have been restored from a dump. As
 * for any mark, our own wait and answers must be over. An attached application must have stopped.
 * The statement knows the session only by its backend. If that holds the lock for a later grant, as
 * behind a pooler, or briefly to probe a lost lock (probe.sql), only the row stops the mark, just
 * as it stops any mark that was delayed.
 *
 * As for any grant, the exception is a replaced primary that still confirms renewals.
 */
#include "election/shortcuts.h"

#include "base/minmax.h"
#include "election/proof.h"

#include <string.h>

/* --- The holder ------------------------------------------------------------------------------- */

void shortcuts_extend_lease(struct lease *lease, const struct store_reply *reply,
                            struct instant now, int64_t good_for_ns) {
    if (lease_remaining_ns(lease, now) == 0 && reply->wrote.boot_ns != 0) {
        /* A follower may have watched us in between, so the earlier message counts. */
        struct instant first = {.boot_ns = min_i64(reply->wrote.boot_ns, reply->sent.boot_ns),
                                .real_ns = min_i64(reply->wrote.real_ns, reply->sent.real_ns)};
        lease_extend(lease, first, good_for_ns);
    }
    if (lease_remaining_ns(lease, now) > 0) {
        lease_extend(lease, reply->sent, good_for_ns);
    }
}

/* --- Taking notes ----------------------------------------------------------------------------- */

static bool is_grant(const struct lock_row *row, uint64_t token, const unsigned char *nonce) {
    return token != 0 && row->token == token && memcmp(row->nonce, nonce, NONCE_BYTES) == 0;
}

bool shortcuts_row_is_unchanged(const struct row_notes *seen, const struct store_reply *reply) {
    return is_grant(&reply->row, seen->row.token, seen->row.nonce) &&
           reply->row.revision == seen->row.revision &&
           reply->row.connection == seen->row.connection &&
           server_is_same(reply->server, seen->server);
}

void shortcuts_give_up(struct shortcut_notes *notes) {
    notes->own = (struct own_note){.token = 0};
}

void shortcuts_check_clocks(struct shortcut_notes *notes, struct instant now) {
    if (lease_remaining_ns(&notes->own.lease, now) > 0) {
        return;
    }
    notes->own.lease = (struct lease){.boot_deadline_ns = 0};
    if (!notes->own.standalone) {
        shortcuts_give_up(notes);
    }
}

bool shortcuts_app_done(struct shortcut_notes *notes, uint64_t token) {
    if (!notes->own.app_works || token != notes->own.token) {
        return false;
    }
    notes->own.app_works = false;
    return true;
}

static void note_activity(struct row_notes *seen, const struct store_reply *reply,
                          int64_t arrived_ns) {
    if (reply->activity != seen->activity) {
        seen->activity = reply->activity;
        seen->silent_from_ns = arrived_ns;
    }
    seen->silent_until_ns = reply->sent.boot_ns;
}

void shortcuts_look(struct shortcut_notes *notes, const struct store_reply *reply,
                    int64_t arrived_ns) {
    struct row_notes *seen = &notes->seen;
    if (!shortcuts_row_is_unchanged(seen, reply)) {
        *seen = (struct row_notes){.row = reply->row};
        memcpy(seen->server, reply->server, SERVER_ID_MAX);
    }
    if (reply->held) {
        if (reply->activity != 0) {
            note_activity(seen, reply, arrived_ns);
        }
        return;
    }
    if (seen->free_ns == 0) {
        seen->free_ns = arrived_ns;
    }
}

/* --- Using them ------------------------------------------------------------------------------- */

bool shortcuts_holder_was_silent(const struct row_notes *seen, int64_t wait_ns) {
    return seen->silent_until_ns - seen->silent_from_ns >= wait_ns;
}

bool shortcuts_own_fits(const struct own_note *own, const struct lock_row *row) {
    return is_grant(row, own->token, own->nonce) && !own->app_works;
}

bool shortcuts_is_our_last_write(const struct own_note *own, const struct lock_row *row,
                                 const char *server) {
    return own->standalone && row->revision == own->revision && server_is_same(server, own->server);
}

static bool is_comeback(const struct own_note *own, const struct store_reply *reply) {
    if (!shortcuts_own_fits(own, &reply->row)) {
        return false;
    }
    if (own->lease.boot_deadline_ns != 0) {
        return true;
    }
    return reply->standalone && reply->prior_end_us >= own->end_us &&
           shortcuts_is_our_last_write(own, &reply->row, reply->server);
}

static int64_t seen_wait_end_ns(const struct row_notes *seen, int64_t wait_ns) {
    if (shortcuts_holder_was_silent(seen, wait_ns)) {
        return seen->silent_until_ns;
    }
    return seen->free_ns != 0 ? seen->free_ns + wait_ns : NEVER_NS;
}

struct shortcut shortcuts_redeem(struct shortcut_notes *notes, const struct store_reply *reply,
                                 int64_t wait_ns, int64_t answers_end_ns) {
    struct shortcut shortcut = {.wait_end_ns = NEVER_NS};
    /* Any other doubt means that the row is missing or stale, or that the server has no name. */
    bool row_counts = reply->prior == PRIOR_END || reply->doubt == DOUBT_UNCLEAN ||
                      reply->doubt == DOUBT_OTHER_SERVER;
    if (row_counts && is_comeback(&notes->own, reply)) {
        shortcut.wait_end_ns = answers_end_ns;
        shortcut.comeback = true;
    } else if (row_counts && shortcuts_row_is_unchanged(&notes->seen, reply)) {
        shortcut.wait_end_ns = seen_wait_end_ns(&notes->seen, wait_ns);
    }
    memset(notes, 0, sizeof *notes);
    return shortcut;
}
