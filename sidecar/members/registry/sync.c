/*
 * When we exchange records with the store. Only one exchange is in flight at a time.
 *
 * Each exchange reads the others' records. One that also writes ours is a "beat", and covers all
 * our elections. The others drop us once our record has stood still for three of the intervals that
 * it announces. But on a slow store, our exchanges can cost the leader its lease. So the store
 * counts as "busy" if our last exchange took over 0.5 s, and for 20 s after a request for a lock
 * did. On Redis and PostgreSQL, that request's wait for a connection doesn't count.
 *
 * Once we have a record, the earliest row that applies gives the next exchange. Times are for the
 * default ttl of 10 s. All of them scale with the ttl, except the 3 s for each member.
 *
 *                                            quick store   busy store        function
 *     regular beat, up to five members       every 10 s    every 30 s        next_beat_ns()
 *     regular beat, n members otherwise      every 3n s    every 9n s        next_beat_ns()
 *     our record has changed                 in 0.5 s      in 10 s           sync_soon()
 *     the same, urgent, as for a new cause   at once       in up to 3.3 s    sync_soon()
 *     read: we hold a lock, or are paused    every 5 s     every 15 s        read_interval_ns()
 *     read: a command waits, or we lead      every 0.5 s   every 5 s         read_interval_ns()
 *       and are asked to transfer
 *     read: sync_read_by()                   at that time  up to 10 s later  when_polite_ns()
 *     read: sync_read_now()                  at once       at once
 *
 * Even an urgent beat waits until 0.5 s after our last beat.
 *
 * Suppose that A beats at 0 s and announces 10 s, and that this exchange is slow. A can't stretch
 * to 30 s at once, or the others would take it for dead from 12.5 s on. So it beats at 10 s and
 * announces 30 s, and then beats at 40 s and 70 s.
 *
 * Two rules override the table:
 *
 *  - After a failure, only `retry_ns` counts. See sync_exchange_failed().
 *  - While the store is busy, most exchanges wait until 15 s after a lock has changed hands.
 *    handover_end_ns() has the exceptions, and sync_read_now() doesn't wait either.
 *
 * To join, we first read the records, and then claim a free cell with a beat. If another sidecar
 * gets that cell first, check_own_record() plans the next attempt.
 */
#include "members/registry/sync.h"

#include "base/text.h"
#include "members/registry/own_record.h"

#include <stdio.h>
#include <string.h>

/* In a group of up to FEW_MEMBERS, each member beats once per ttl. In a larger one, the interval is
 * at least BEAT_APART_NS for each member, so the store gets one regular beat in 3 s on average. */
constexpr int FEW_MEMBERS = 5;
constexpr int64_t BEAT_APART_NS = 3 * NS_PER_S;

/* If all cells are taken, we search for a free one again after this many intervals. */
constexpr int FULL_INTERVALS = 4;
/* A request is slow if it takes longer than the ttl divided by this. */
constexpr int SLOW_SHARE = 20;
/* This replaces SLOW_SHARE for a request that may have to connect. */
constexpr int SLOW_START_SHARE = 4;
constexpr int BUSY_STRETCH = 3;
/* One in this many exchanges reads all cells, to find a record behind a long gap. */
constexpr int READ_ALL_EVERY = 16;
constexpr int64_t TIMEOUT_MIN_NS = 2 * NS_PER_S;
constexpr int64_t TIMEOUT_MAX_NS = 20 * NS_PER_S;
constexpr int64_t REFUSED_RETRY_MAX_NS = 600 * NS_PER_S;
constexpr int DOUBLINGS_MAX = 11;
/* When all members read a new holder's address, the reads are spread over this time per member. */
constexpr int64_t READ_APART_NS = 5 * NS_PER_MS;

void sync_init(struct sync *sync, const struct group *group) {
    *sync = (struct sync){.cell = CELL_NONE};
    group->agenda->extra_beat_ns = group->agenda->extra_read_ns = NEVER_NS;
    sync_read_by(group, group->now.boot_ns, true);
}

/* --- The interval, and a busy store ----------------------------------------------------------- */

int64_t sync_interval_ns(const struct group *group) {
    int64_t count = (int64_t)group->roster.other_count + 1;
    return max_i64(group_ttl_ns(group), count > FEW_MEMBERS ? count * BEAT_APART_NS : 0);
}

static int64_t busy_interval_ns(const struct group *group) {
    return BUSY_STRETCH * sync_interval_ns(group);
}

int64_t sync_current_interval_ns(const struct group *group) {
    return sync_store_is_busy(group) ? busy_interval_ns(group) : sync_interval_ns(group);
}

bool sync_store_is_busy(const struct group *group) {
    return group->sync.slow || group->now.boot_ns < group->sync.busy_until_ns;
}

/* The first requests include connecting, logging in and perhaps creating tables. If they count as
 * slow, we join two ttls late, and until then a dead application cannot be replaced. So a sidecar
 * that watches its application allows them more time, unless it is one of a crowd. */
static int64_t slow_request_ns(const struct group *group) {
    bool watches_app = group->config.ask_timeout_ns > 0 || group->config.first_port != PORT_UNKNOWN;
    if (watches_app && group->sync.cell == CELL_NONE && group->roster.other_count < FEW_MEMBERS) {
        return group_ttl_ns(group) / SLOW_START_SHARE;
    }
    return group_ttl_ns(group) / SLOW_SHARE;
}

void sync_lock_took(struct sync *sync, const struct group *group, int64_t took_ns) {
    if (took_ns > slow_request_ns(group)) {
        sync->busy_until_ns = group->now.boot_ns + 2 * group_ttl_ns(group);
    }
}

/* --- Requests for an earlier exchange --------------------------------------------------------- */

/* The members don't all beat at once. The last holder goes first, since others may wait for it. */
void sync_lock_recovered(struct sync *sync, const struct group *group) {
    sync->refusals = 0; /* they may have been part of the outage */
    if (sync->failures > 0) {
        bool held_last = group->candidacies[group->config.home].holder == group->hash;
        int64_t range_ns = held_last ? group_ttl_ns(group) / 20 : sync_interval_ns(group);
        int64_t at_ns = group->now.boot_ns + group_jitter_ns(group, range_ns);
        sync->retry_ns = min_i64(sync->retry_ns, at_ns);
        group_wake_at(group, at_ns);
    }
}

/* No work is done while the leader's application is down. So that news waits only if our last
 * exchange was slow, and not because of an earlier request, such as the one that had to connect. */
static bool urgent_beat_waits(const struct group *group) {
    if (member_cause_is_from_app(group->self.cause)) {
        return group->sync.slow;
    }
    return sync_store_is_busy(group);
}

int64_t sync_urgent_delay_ns(const struct group *group) {
    return group_ttl_ns(group) / (urgent_beat_waits(group) ? 3 : 20);
}

void sync_soon(const struct group *group, bool urgent) {
    const struct sync *sync = &group->sync;
    struct agenda *agenda = group->agenda;
    int64_t ttl_ns = group_ttl_ns(group);
    if (sync->cell == CELL_NONE && !sync->has_beat) {
        return; /* our first beat is still to come */
    }
    int64_t at_ns = group->now.boot_ns;
    if (!urgent) {
        at_ns += sync_store_is_busy(group) ? ttl_ns : ttl_ns / 20;
    } else if (urgent_beat_waits(group)) {
        at_ns += sync_urgent_delay_ns(group);
    }
    agenda->extra_beat_ns =
        min_i64(agenda->extra_beat_ns, max_i64(at_ns, sync->last_ns + ttl_ns / 20));
    agenda->urgent = agenda->urgent || urgent;
    group_wake_at(group, at_ns);
}

void sync_read_by(const struct group *group, int64_t at_ns, bool all) {
    group->agenda->extra_read_ns = min_i64(group->agenda->extra_read_ns, at_ns);
    group->agenda->read_all |= all;
}

void sync_read_for_command(struct sync *sync, const struct group *group) {
    sync->retry_ns = group->now.boot_ns;
    sync_read_by(group, group->now.boot_ns, true);
}

void sync_read_now(const struct group *group) {
    group->agenda->read_now = true;
}

static bool any_address(const struct group *group) {
    bool any = group->config.address != nullptr;
    for (size_t i = 0; i < group->roster.other_count && !any; i++) {
        any = group->roster.others[i]->record.address[0] != '\0';
    }
    return any;
}

/* The holder may have come back with another address. Many grants in a row share their reads. */
void sync_read_address_soon(struct sync *sync, const struct group *group) {
    if (!any_address(group)) {
        return;
    }
    int64_t range_ns =
        sync->full ? group_ttl_ns(group) : (int64_t)(group->roster.other_count + 1) * READ_APART_NS;
    int64_t delay_ns = group_jitter_ns(group, range_ns);
    delay_ns += sync_store_is_busy(group) ? group_ttl_ns(group) : 0;
    if (sync->address_ns <= group->now.boot_ns) {
        sync->address_ns =
            max_i64(group->now.boot_ns + delay_ns, sync->address_ns + group_ttl_ns(group) / 20);
    }
    sync_read_by(group, sync->address_ns, false);
}

void sync_note_handover(struct sync *sync, const struct group *group) {
    sync->handover_ns = group->now.boot_ns;
}

/* --- When the next exchange is due ------------------------------------------------------------ */

/* On a throttled store, two exchanges in a row can cost the leader its lease. So an extra one waits
 * until the store is no longer busy, but only for so many ttls after the last. */
static int64_t when_polite_ns(const struct group *group, int64_t at_ns, int64_t ttls) {
    const struct sync *sync = &group->sync;
    if (!sync_store_is_busy(group) || group->command_count > 0) {
        return at_ns;
    }
    int64_t quick_ns = sync->slow ? NEVER_NS : sync->busy_until_ns;
    return max_i64(at_ns, min_i64(quick_ns, sync->began_ns + ttls * group_ttl_ns(group)));
}

static int64_t next_beat_ns(const struct group *group) {
    const struct sync *sync = &group->sync;
    int64_t interval_ns = sync_interval_ns(group);
    int64_t announced_ns = group->self.interval_ms * NS_PER_MS;
    if (sync->cell == CELL_NONE) {
        return sync->full ? group->roster.read_ns + FULL_INTERVALS * interval_ns
                          : when_polite_ns(group, group->agenda->extra_beat_ns, BUSY_STRETCH);
    }
    /* Others go by the interval in our record, and doubt us soon after it. */
    interval_ns = sync_current_interval_ns(group);
    return min_i64(group->agenda->extra_beat_ns,
                   sync->last_ns + min_i64(interval_ns, announced_ns));
}

/* How often we read without a beat; NEVER_NS: not at all. */
static int64_t read_interval_ns(const struct group *group) {
    int64_t ttl_ns = group_ttl_ns(group);
    bool busy = sync_store_is_busy(group);
    const struct candidacy *candidacy = group->to_transfer;
    bool hands_over =
        candidacy != nullptr && candidacy->we_lead && candidacy_transfer(candidacy) != nullptr;
    if (hands_over || group->command_count > 0) {
        return busy ? ttl_ns / 2 : ttl_ns / 20;
    }
    if (group->held_count > 0 || group->paused_count > 0) {
        return ttl_ns * (busy ? BUSY_STRETCH : 1) / 2;
    }
    return NEVER_NS;
}

/* A busy store needs all it has for the race and the new leader's first renewals. So nothing else
 * is sent around a handover, apart from the beats that can't wait. */
static int64_t handover_end_ns(const struct group *group) {
    const struct sync *sync = &group->sync;
    /* On a busy store, reads are less than a ttl apart only for a transfer or a waiting command,
     * and those must not be delayed. */
    if (!sync_store_is_busy(group) || group->agenda->urgent || sync->cell == CELL_NONE ||
        read_interval_ns(group) < group_ttl_ns(group)) {
        return 0;
    }
    /* After a single stall, the beat that first announces the longer interval must be on time.
     * Later ones may wait. But the others drop us after three intervals, so that ends by 2.75. */
    int64_t announced_ns = group->self.interval_ms * NS_PER_MS;
    bool stretched = announced_ns > sync_interval_ns(group);
    return min_i64(sync->handover_ns + group_ttl_ns(group) * 3 / 2,
                   sync->last_ns + (stretched ? announced_ns * 11 / 4 : announced_ns));
}

int64_t sync_next_exchange_ns(const struct group *group) {
    const struct sync *sync = &group->sync;
    if (group->agenda->read_now && sync->failures == 0) {
        return group->now.boot_ns;
    }
    int64_t interval_ns = read_interval_ns(group);
    int64_t due_ns =
        min_i64(next_beat_ns(group), when_polite_ns(group, group->agenda->extra_read_ns, 1));
    if (interval_ns != NEVER_NS) {
        due_ns = min_i64(due_ns, group->roster.read_ns + interval_ns);
    }
    return sync->failures > 0 ? sync->retry_ns : max_i64(due_ns, handover_end_ns(group));
}

/* --- An exchange ------------------------------------------------------------------------------ */

int64_t sync_timeout_ns(const struct group *group) {
    return min_i64(max_i64(group_ttl_ns(group), TIMEOUT_MIN_NS), TIMEOUT_MAX_NS);
}

/* CELL_NONE: this exchange has no beat. */
static size_t cell_for_beat(const struct group *group) {
    if (group->sync.cell == CELL_NONE) {
        bool has_read = group->roster.read_ns != 0;
        return has_read ? own_record_pick_cell(group, busy_interval_ns(group)) : CELL_NONE;
    }
    /* A beat also reads, so it replaces a read that is due a little earlier. */
    bool due = next_beat_ns(group) <= group->now.boot_ns + group_ttl_ns(group) / 6;
    return due ? group->sync.cell : CELL_NONE;
}

size_t sync_begin_exchange(struct sync *sync, struct roster *roster, const struct group *group,
                           bool unsaved, struct store_batch *batch) {
    struct agenda *agenda = group->agenda;
    size_t cell = CELL_NONE;
    bool all = agenda->read_all || ++sync->exchanges % READ_ALL_EVERY == 0;
    roster_begin(roster, group->now.boot_ns, all && (!group->stopping || unsaved));
    sync->began_ns = group->now.boot_ns;
    sync->is_last = group->stopping;
    agenda->read_all = agenda->read_now = false;
    agenda->extra_read_ns = NEVER_NS;
    if (!group->stopping && !group->config.guest) {
        cell = cell_for_beat(group);
    } else if (sync->cell != CELL_NONE) {
        roster_replace(roster, sync->cell, nullptr);
    }
    sync->has_beat = cell != CELL_NONE;
    if (sync->has_beat) {
        sync->last_ns = group->now.boot_ns;
        agenda->extra_beat_ns = NEVER_NS;
        agenda->urgent = false;
    }
    batch->election = group->config.home;
    batch->use = read_interval_ns(group) <= group_ttl_ns(group) / 2 ? BATCH_FREQUENT : BATCH_RARE;
    batch->timeout_ns = sync_timeout_ns(group);
    batch->patience_ns = 0;
    return cell;
}

void sync_clean_up(struct roster *roster, const struct group *group) {
    if (group->sync.has_beat) {
        own_record_delete_leftovers(roster, group, busy_interval_ns(group));
    }
}

/* Plans the next attempt to join, or to repeat a beat that was not written. */
static void check_own_record(struct sync *sync, const struct group *group) {
    bool joins = sync->cell == CELL_NONE;
    sync->cell = own_record_find_cell(group);
    sync->full = sync->cell == CELL_NONE &&
                 own_record_pick_cell(group, busy_interval_ns(group)) == CELL_NONE;
    if (sync->cell != CELL_NONE &&
        group->roster.cells[sync->cell]->member.record.beat == group->self.beat) {
        sync->conflicts = 0;
        if (joins) { /* to see those that have started with us, perhaps in a far cell */
            sync_read_by(group, group->now.boot_ns + group_ttl_ns(group) / 3, true);
        }
        return;
    }
    /* Back off with jitter if we have sent a beat that was not written. If we haven't tried yet, as
     * after our first read, beat at once. */
    sync->conflicts += sync->has_beat && sync->conflicts < DOUBLINGS_MAX;
    int64_t pause_ns =
        min_i64((group_ttl_ns(group) / 100) << sync->conflicts, sync_interval_ns(group));
    pause_ns = sync->conflicts > 0 ? group_jitter_ns(group, pause_ns) : 0;
    group->agenda->extra_beat_ns =
        min_i64(group->agenda->extra_beat_ns, group->now.boot_ns + pause_ns);
}

void sync_exchange_succeeded(struct sync *sync, struct roster *roster, const struct group *group) {
    int64_t took_ns = group->now.boot_ns - sync->began_ns;
    /* The first exchanges include connecting. */
    sync->slow = sync->cell != CELL_NONE && sync->failures == 0 &&
                 took_ns > group_ttl_ns(group) / SLOW_SHARE;
    if (sync->cell == CELL_NONE) {
        /* A crowd must not join a slow store at once. */
        sync_lock_took(sync, group, took_ns);
    }
    bool first = group->roster.read_ns == 0;
    roster_succeeded(roster, group->now.boot_ns,
                     sync->failures > 0 ? group->now.boot_ns - sync->failing_since_ns : 0);
    group->agenda->read_all |= (group->roster.reshaped && !first);
    sync->failures = sync->refusals = 0;
    sync->refused = false;
    sync->problem.text[0] = '\0';
    if (!group->config.guest) {
        check_own_record(sync, group);
    }
    /* An unlisted replica may still lead, but the others don't see its condition or priority. */
    if (sync->full) {
        snprintf(sync->problem.text, sizeof sync->problem.text,
                 "this replica is not listed, because there are %d members already", MEMBERS_MAX);
    }
}

/* Whether a refusal may be permanent. A store that has accepted members' records before is more
 * likely to be full or read-only for a while. */
static bool may_lack_rights(const struct group *group) {
    return group->sync.cell == CELL_NONE && group->roster.other_count == 0;
}

void sync_exchange_failed(struct sync *sync, struct roster *roster, const struct group *group,
                          bool refused, const char *problem) {
    roster_failed(roster);
    if (sync->failures == 0) {
        sync->failing_since_ns = group->now.boot_ns;
    }
    int64_t pause_ns = refused ? group_ttl_ns(group) : group_ttl_ns(group) / 3;
    pause_ns <<= sync->failures < DOUBLINGS_MAX ? sync->failures : DOUBLINGS_MAX;
    int64_t max_ns = sync_interval_ns(group) * (sync->full ? FULL_INTERVALS : 1);
    if (refused && may_lack_rights(group)) {
        /* Only repeated refusals point to missing rights, since an outage often ends with one. */
        int64_t long_ns = min_i64(group_ttl_ns(group) << sync->refusals, REFUSED_RETRY_MAX_NS);
        max_ns = max_i64(long_ns, max_ns);
    }
    pause_ns = min_i64(pause_ns, max_ns);
    sync->retry_ns = group->now.boot_ns + pause_ns - group_jitter_ns(group, pause_ns / 4);
    sync->failures += sync->failures <= DOUBLINGS_MAX;
    sync->refused = refused;
    sync->refusals += refused && sync->refusals < DOUBLINGS_MAX;
    group->agenda->read_all = true;
    if (sync->has_beat) {
        group->agenda->extra_beat_ns = group->now.boot_ns;
    }
    text_copy_printable(sync->problem.text, sizeof sync->problem.text, problem, strlen(problem));
}
