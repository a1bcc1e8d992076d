/*
 * Who takes a free lock, and when.
 *
 * Any candidate could take a free lock at once, and grant.c would keep that safe. But the winner
 * might be a poor choice. So each candidate holds back until its "turn", which
 * acquire_delay_end_ns() computes. Before that, its acquires are only "looks", which read the lock
 * and don't take it. A mistake here costs time or moves leadership, but never gives two leaders.
 * Times are for a ttl of 10 s and a margin of 2 s. They scale with these, apart from PostgreSQL's
 * poll every 0.25 s and the 2 s of --valid-for.
 *
 * Suppose that A leads, and a short outage frees its lock. If B takes the lock, B can't know that A
 * has stopped, and may have to wait 10 s before it leads. If A takes it back, A may know that
 * nobody has led in between (shortcuts.c). It then waits only for its own answers to expire (2 s,
 * by --valid-for), and for an attached application to stop. That is a "comeback". So the followers
 * leave A some time, the "courtesy".
 *
 * After the courtesy, they go by rank: first by how ready they are, and then by --priority. The
 * members advise each replica to wait one "grace" for each rank above its own, but at most two. The
 * last holder doesn't count, since it may be dead. Replicas with the same turn race. A grace is 1 s
 * plus the time to notice a free lock, which makes 1.25 s on PostgreSQL. Below, B ranks above C.
 *
 * On PostgreSQL, the lock is free as soon as A's session ends. A follower looks before it takes it,
 * unless it was notified of a clean release. Its 10 s count from when it sees the lock free
 * (shortcuts.c), so a long courtesy costs nothing:
 *
 *      0     A's session ends. Within 0.25 s, B and C see the lock free. A connects again. If it
 *            can come back, it takes the lock at once, and leads by 2 s.
 *      7     The courtesy is over, and B takes the lock.
 *      8.25  If B is dead, C does.
 *      9.5   If both are dead, a replica that waits two graces does.
 *     10     Whoever took the lock at one of these three times leads.
 *
 * An administrator who ends A's session with pg_terminate_backend() wants another leader. A is then
 * "deposed": it doesn't come back, and waits two graces whatever its rank. The followers can't tell
 * that from a crash, so they keep the courtesy. So B takes the lock at 7 s, and leads at 10 s. If
 * nobody else takes it, A does at 9.5 s, and leads again at 10 s.
 *
 * On Redis, the lock is a key, and a follower can normally lead as soon as that expires
 * (intervals.c). So there is a courtesy only on a new server, and after an outage of a standalone
 * one:
 *
 *      0     A renews, and soon afterwards the server stalls. B expects the key to be there, so its
 *            pending request is a look. Otherwise that would take the lock at 12 s, ahead of A.
 *     12     The server goes on. The key has expired, and B's look shows the lock free. If A is
 *            alive, it comes back and leads at once.
 *     13.25  Otherwise the courtesy is over, and B takes the lock.
 *     14.25  If B is dead too, C does.
 *     22     Whoever took it leads.
 *
 * A turn can be later than these. A standby whose application has never asked, or has yet to answer
 * a revoke, may hold back for up to 30 s after the courtesy: members/placement/wait_for_work.c. A
 * replica that "sits out", for example after `resign`, only looks: step_why_sit_out(). And one that
 * polls rarely, in a crowd or on a slow store, sees the lock free later: intervals.c.
 *
 * Redlock, etcd, Kubernetes and lock files have neither comeback nor courtesy, and nor has --mode
 * efficiency. The core doesn't know the stores by name. In this file:
 *
 *     config->session_lock   means PostgreSQL; grant_takes_notes() is that without efficiency
 *     config->takes_once     means Redis or Redlock
 *     delay.server is known  means Redis or PostgreSQL, unless the server hides its identity
 *     delay.proof_ns != 0    means Redlock
 *
 * Judge a change by the map and the stories in tests/sim, which show the time without work.
 */
#include "election/acquire_delay.h"

#include "base/minmax.h"

#include <assert.h>
#include <string.h>

void acquire_delay_init(struct acquire_delay_state *delay, int64_t now_ns) {
    *delay = (struct acquire_delay_state){.vacant_since_ns = now_ns};
}

/* The time in which all replicas should have connected again after an outage: 1.25 s. */
static int64_t reconnect_ns(const struct election *election) {
    return election->config->ttl_ns / 8;
}

/* --- Comeback and courtesy on PostgreSQL ---------------------------------------------------------
 *
 * Both depend on what our last look showed. One case needs a story, the "late mark". A's renewal
 * hangs until its grant is over, but its session survives, and so does the lock. When the server
 * answers again, A writes the clean mark, labels it as late, and releases. Anybody could now lead
 * at once, but A's application may still be in the middle of its work. So A takes the lock back
 * whatever its rank, and the followers give it 1.25 s for that.
 */

static enum last_look classify_look(const struct grant *grant, const struct store_reply *reply) {
    if (reply->held) {
        return LOOK_HELD;
    }
    /* The courtesy counts from the time in our notes. A missing row or a nameless server leaves no
     * note, so each look would start the courtesy again. Then there is none. */
    bool noted = shortcuts_row_is_unchanged(&grant->notes.seen, reply);
    if (noted && reply->row.late) {
        return LOOK_LATE;
    }
    /* The row is from an old copy. Our 10 s then count only from our grant, so a courtesy would
     * add to them. */
    if (reply->row.token < grant->seen_token) {
        return LOOK_OPEN;
    }
    return noted && !reply->row.clean ? LOOK_UNCLEAN : LOOK_OPEN;
}

/* A shutdown ends sessions with the same error as pg_terminate_backend(), but the server then has a
 * new identity. We remember the error in our own note. Unless the server is standalone, that note
 * ends with our old lease. If we look later than that, we go by our rank. */
static bool was_deposed(const struct own_note *own, const struct store_reply *reply) {
    return own->terminated && !reply->held && reply->row.token != 0 &&
           server_is_same(reply->server, own->server);
}

static bool postgres_comes_back(const struct election *election, int64_t now_ns) {
    const struct own_note *own = &election->grant.notes.own;
    const struct row_notes *seen = &election->grant.notes.seen;
    if (election->delay.last_look == LOOK_LATE) {
        return acquire_delay_held_last(election) && !unreliable_must_hand_over(election);
    }
    /* We must first see the lock free, because only such a look shows whether we were deposed. */
    if (election->delay.last_look != LOOK_UNCLEAN || !shortcuts_own_fits(own, &seen->row)) {
        return false;
    }
    /* Our new grant counts as a comeback only if it arrives within our old lease, or if a
     * standalone server still has our last write. Any other grant would make the followers' 10 s
     * start again. So we don't rely on the last 0.25 s of the lease. */
    return own->lease.boot_deadline_ns - now_ns > election->config->ttl_ns / 40 ||
           shortcuts_is_our_last_write(own, &seen->row, seen->server);
}

int64_t acquire_delay_postgres_courtesy_end_ns(const struct election *election) {
    const struct row_notes *seen = &election->grant.notes.seen;
    if (election->delay.last_look == LOOK_HELD) {
        return NEVER_NS;
    }
    if (election->delay.last_look == LOOK_LATE) {
        return seen->free_ns + reconnect_ns(election);
    }
    /* No comeback is possible, or the holder was silent for 10 s and we can lead at once. */
    if (election->delay.last_look == LOOK_OPEN ||
        shortcuts_holder_was_silent(seen, grant_wait_ns(&election->grant))) {
        return 0;
    }
    /* 7 s. That leaves 3 s of our wait for two graces, and for writing the new token. */
    return seen->free_ns + election->config->ttl_ns * 7 / 10;
}

/* We are unreliable (unreliable.c), but we have announced work or no other member can work. If we
 * can't come back, we might lose the race at the end of the courtesy, so we don't wait for it. We
 * still look first, because that shows whether we were deposed. */
static bool skips_courtesy(const struct election *election) {
    return election->losses.unreliable && election->advice.needed && !election->delay.goes_last &&
           election->delay.last_look == LOOK_UNCLEAN;
}

/* --- Comeback and courtesy on Redis ----------------------------------------------------------- */

/* Only a standalone server leaves us an own note here, so this is false on all other stores. */
static bool redis_comes_back(const struct election *election, int64_t now_ns) {
    const struct own_note *own = &election->grant.notes.own;
    return own->token != 0 && !own->app_works && now_ns >= election->delay.expiry_ns;
}

/* Over 6 s without a reply usually means an outage. On a standalone server, the last leader can
 * then come back, once it has connected again. A very slow link looks the same. We look every
 * 0.5 s during the courtesy, so if each round trip takes over 5.5 s, each look starts it again, and
 * our turn never comes. Such a link is too slow to keep a lease anyway (unreliable.c). */
static void start_courtesy_after_outage(struct election *election,
                                        const struct election_event *event) {
    int64_t now_ns = event->now.boot_ns;
    bool was_away = now_ns - election->last_reply_ns > election->config->ttl_ns * 3 / 5;
    if (was_away && event->reply.standalone && election->grant.seen_token != 0) {
        election->delay.redis_courtesy_end_ns = now_ns + reconnect_ns(election);
    }
}

/* --- A new server --------------------------------------------------------------------------------
 *
 * After a restart or a failover, A can come back only on PostgreSQL, and only within its old lease.
 * Otherwise it waits 10 s like anybody else. But A's application may still be at work, and B would
 * start that work a second time. So A goes first anyway, once for each new server:
 *
 *                                                          Redis     PostgreSQL
 *     B leaves the free lock alone for                     1.25 s    7 s
 *     with announced work, A takes it                      at once   at once
 *     otherwise, if A has no grace to wait, it takes it    at once   after 5.75 s
 *
 * On Redis, nobody's wait runs while the lock is free, so a dead A adds 1.25 s to the takeover. On
 * PostgreSQL, B's wait already runs, but A's grant voids it. If B sees the lock free at 0 and A
 * connects at 4 s, A leads at 14 s, where B could have led at 10 s. So a late A delays announced
 * work by up to 7 s, and other work by up to 1.25 s, plus B's graces.
 */

/* If two servers answered in turns, each change would start another courtesy, and nobody would ever
 * take the lock. So only the first change starts one, until we have seen a new holder. */
static void notice_new_server(struct election *election, const struct election_event *event) {
    const char *server = event->reply.server;
    bool may_lose_lock = election->config->session_lock || election->config->takes_once;
    if (!may_lose_lock || server[0] == '\0' || server_is_same(server, election->delay.server)) {
        return;
    }
    if (election->delay.server[0] != '\0' && !election->delay.new_server) {
        election->delay.new_server = true;
        election->delay.redis_courtesy_end_ns = event->now.boot_ns + reconnect_ns(election);
    }
    memcpy(election->delay.server, server, SERVER_ID_MAX);
}

static bool held_on_old_server(const struct election *election) {
    return election->delay.new_server && acquire_delay_held_last(election);
}

/* --- The turn --------------------------------------------------------------------------------- */

/* When the courtesy is over for us, if we may cut it short by `head_start_ns`. On Redis, that is
 * never before we expect the lock to be free. */
static int64_t after_courtesy_ns(const struct election *election, int64_t head_start_ns) {
    if (!acquire_delay_looks_first(election) || skips_courtesy(election)) {
        return 0;
    }
    if (election->config->session_lock) {
        int64_t end_ns = acquire_delay_postgres_courtesy_end_ns(election);
        return end_ns == NEVER_NS ? NEVER_NS : max_i64(0, end_ns - head_start_ns);
    }
    return max_i64(election->delay.expiry_ns,
                   election->delay.redis_courtesy_end_ns - head_start_ns);
}

/* Rules 2 to 4 of acquire_delay_end_ns(). */
static int64_t turn_by_rank_ns(const struct election *election) {
    int64_t graces = election->delay.goes_last ? GRACES_MAX : election->advice.graces;
    if (unreliable_must_hand_over(election)) {
        graces = GRACES_MAX;
    }
    assert(graces <= GRACES_MAX);
    bool goes_first = held_on_old_server(election);
    if (goes_first && election->advice.working) {
        return after_courtesy_ns(election, election->config->ttl_ns);
    }
    int64_t defer_max_ns = DEFER_TTLS_MAX * election->config->ttl_ns;
    int64_t defer_ns = min_i64(election->advice.defer_ns, defer_max_ns);
    if (graces == 0 && defer_ns == 0) {
        return after_courtesy_ns(election, goes_first ? reconnect_ns(election) : 0);
    }
    int64_t vacant_since_ns =
        max_i64(election->delay.vacant_since_ns, after_courtesy_ns(election, 0));
    if (vacant_since_ns == NEVER_NS) {
        return NEVER_NS;
    }
    return vacant_since_ns + max_i64(graces * election_grace_ns(election->config), defer_ns);
}

/*
 * The first rule that applies gives our turn:
 *
 *     1. We can come back:                               now.
 *     2. We led on the old server, with announced work:  once we expect the lock to be free.
 *     3. We have no grace to wait, and don't defer:      when the courtesy ends, or 1.25 s sooner
 *                                                        if we led on the old server.
 *     4. Otherwise:                                      after the courtesy, plus our graces or the
 *                                                        time for which we defer, if that is more.
 *
 * We wait two graces, whatever our rank, if we have stepped down for another member, were deposed,
 * or hand over because we keep losing the lock (unreliable.c). skips_courtesy() can end the
 * courtesy early. On Redlock, rules 2 to 4 also wait for the proof.
 */
int64_t acquire_delay_end_ns(const struct election *election, int64_t now_ns) {
    if (election->config->session_lock ? postgres_comes_back(election, now_ns)
                                       : redis_comes_back(election, now_ns)) {
        return 0;
    }
    /* On Redlock, a grant waits the whole 10 s unless the end of the last lease is already proved.
     * So once the key has expired, we only look until that proof is complete. */
    bool awaits_proof = now_ns >= election->delay.expiry_ns && !election->config->efficiency;
    return max_i64(turn_by_rank_ns(election), awaits_proof ? election->delay.proof_ns : 0);
}

/* --- A silent holder on PostgreSQL ---------------------------------------------------------------
 *
 * A lost host closes no connection, so the server ends its session only 12 s (ttl + margin) after
 * its last message. If we have seen it send nothing for 10 s by then, there is no courtesy, and we
 * lead as soon as we have the lock (shortcuts.c). For that, we must see its last message within
 * 2 s. So we poll at least twice in each margin, except in a crowd or on a slow store
 * (intervals.c).
 * That means more polls if the margin is below 0.5 s. A poll also asks for the holder's activity,
 * if none has in the last quarter of a margin.
 */

int64_t acquire_delay_silence_check_ns(const struct election *election) {
    const struct row_notes *seen = &election->grant.notes.seen;
    int64_t at_ns = seen->silent_from_ns + grant_wait_ns(&election->grant);
    if (seen->activity == 0 || election->delay.watched_ns >= at_ns) {
        return NEVER_NS;
    }
    return at_ns;
}

bool acquire_delay_begin_activity_check(struct election *election, int64_t now_ns) {
    int64_t due_ns = election->delay.watched_ns + election->config->margin_ns / 4;
    if (!grant_takes_notes(&election->grant) ||
        now_ns < min_i64(due_ns, acquire_delay_silence_check_ns(election))) {
        return false;
    }
    election->delay.watched_ns = now_ns;
    return true;
}

/* --- Our own decisions ------------------------------------------------------------------------ */

void acquire_delay_waive_comeback(struct election *election) {
    grant_forgo_comeback(&election->grant);
    election->delay.last_token = 0;
}

void acquire_delay_go_last(struct election *election) {
    election->delay.goes_last = true;
}

void acquire_delay_forget_expiry(struct election *election) {
    election->delay.expiry_ns = NEVER_NS;
}

/* --- What the store tells us ------------------------------------------------------------------ */

void acquire_delay_on_lock_held(struct election *election) {
    election->delay.vacant_since_ns = NEVER_NS;
    election->delay.goes_last = false;
}

void acquire_delay_on_lock_free(struct election *election, int64_t since_ns) {
    election->delay.vacant_since_ns = min_i64(election->delay.vacant_since_ns, since_ns);
}

/* Suppose that our look hangs in a stalled store for 5 s, and then shows the lock free. If our
 * graces counted from when we sent it, they would be over, although no better member has had its
 * chance. So they count from at most a tenth of a grace before the reply. */
static int64_t graces_begin_ns(const struct election *election, int64_t now_ns) {
    return max_i64(election->op_started_ns, now_ns - election_grace_ns(election->config) / 10);
}

/* The lock is free. If that is well before its expiry, it was released and we have missed the
 * notice. Then there is no expiry that Redlock could prove. */
static void clear_expiry(struct election *election, int64_t now_ns) {
    int64_t expiry_ns = election->delay.expiry_ns;
    if (expiry_ns != NEVER_NS && now_ns < expiry_ns - election->config->ttl_ns / 20) {
        election->delay.proof_ns = 0;
    }
    election->delay.expiry_ns = 0;
}

void acquire_delay_on_reply(struct election *election, const struct election_event *event) {
    const struct store_reply *reply = &event->reply;
    int64_t now_ns = event->now.boot_ns;
    start_courtesy_after_outage(election, event);
    notice_new_server(election, event);
    if (reply_is_free(reply)) {
        clear_expiry(election, now_ns);
    } else {
        bool expires = reply->held && reply->expires_in_ns >= 0;
        election->delay.expiry_ns = expires ? now_ns + reply->expires_in_ns : NEVER_NS;
        election->delay.proof_ns = reply->held ? reply->wait_until_ns : 0;
    }
    /* We can't come back after a later grant, or on another Redis. If we still tried, we would go
     * ahead of better members, even with a dead application. */
    const struct own_note *own = &election->grant.notes.own;
    bool replaced = !election->config->session_lock && !server_is_same(reply->server, own->server);
    if (reply->outcome == OUTCOME_NO && (reply->token > own->token || replaced)) {
        grant_forgo_comeback(&election->grant);
    }
}

void acquire_delay_on_acquire_no(struct election *election, const struct election_event *event) {
    struct grant *grant = &election->grant;
    if (event->reply.held) {
        acquire_delay_on_lock_held(election);
    } else {
        acquire_delay_on_lock_free(election, graces_begin_ns(election, event->now.boot_ns));
    }
    if (grant_takes_notes(grant)) {
        if (was_deposed(&grant->notes.own, &event->reply)) {
            acquire_delay_waive_comeback(election);
            acquire_delay_go_last(election);
        }
        election->delay.last_look = classify_look(grant, &event->reply);
    }
    if (event->reply.held && !acquire_delay_held_last(election)) {
        election->delay.new_server = false;
    }
    /* The reply may be older than a release that was reported while we waited for it. */
    if (election->release_seen) {
        acquire_delay_on_release(election, election->release_clean);
    }
}

void acquire_delay_on_acquire_yes(struct election *election) {
    election->delay.last_look = LOOK_HELD;
}

void acquire_delay_on_retry_found_free(struct election *election,
                                       const struct election_event *event) {
    notice_new_server(election, event);
    acquire_delay_on_lock_free(election, graces_begin_ns(election, event->now.boot_ns));
    clear_expiry(election, event->now.boot_ns);
}

/* The holder may have renewed meanwhile, so our next request must be a look. Where there is no
 * courtesy, as on Redlock, it needn't be. The old expiry then stays for clear_expiry(): a renewal
 * can only have moved it later, so a lock that is free before it was still released. */
void acquire_delay_on_request_failed(struct election *election) {
    if (election->delay.vacant_since_ns == NEVER_NS && acquire_delay_looks_first(election)) {
        acquire_delay_forget_expiry(election);
    }
}

void acquire_delay_on_grant_confirmed(struct election *election) {
    election->delay.new_server = false;
    election->delay.last_token = election->grant.token;
}

void acquire_delay_on_release(struct election *election, bool clean) {
    election->delay.expiry_ns = 0;
    election->delay.proof_ns = 0;
    if (clean) {
        election->delay.redis_courtesy_end_ns = 0;
        election->delay.last_look = LOOK_OPEN; /* saves a look */
    }
}
