/*
 * Somebody who reads the list of lost due times now and then, and makes some of them up.
 *
 * A due time with a stored success is never listed, nor is the newest one. One without any call is
 * listed only with an --overdue-after below two periods. Each of the last seven that had no success
 * is listed, once the history has a run for a later one. The limits are:
 * - The store may lose a success or the list, and an old master shows neither.
 * - Clocks that are too far apart, as in jobs_checks.c, make due times go backwards.
 * - A call without --due hides which due time it is for, so after one the list may be incomplete.
 *   A success of an extra run without --due counts for the newest due time.
 * - Once a later due time has begun, a success counts only if it names the very time that is
 *   listed, and not that of another time zone.
 * - Only the history has the due time of a run that makes up an older one. Over HTTP, a sidecar
 *   that is killed before it has written that start takes the run back without its due time.
 */
#include "jobs_world.h"

#include "base/minmax.h"

#include <inttypes.h>
#include <string.h>

constexpr uint64_t READER = UINT64_C(1) << 61; /* the number of its connection */

/* A host in another time zone names a due time up to a third of a period earlier. */
static int64_t due_of(int64_t due_ms) {
    int64_t since_ms = due_ms - EPOCH_NS / NS_PER_MS + world.period_ms / 2;
    return since_ms / world.period_ms - (since_ms % world.period_ms < 0);
}

/* --- What must not be listed ------------------------------------------------------------------ */

static bool knows_gaps(void) {
    return world.overdue_ms != 0 && world.overdue_ms < 2 * world.period_ms;
}

static bool has_lost_its_due(const struct claim *claim) {
    const struct made *made = made_of(claim);
    return made->now && made->http && claim->noted_life != claim->life;
}

static void check_listed(const struct host *host, int64_t due_ms) {
    int64_t due = due_of(due_ms);
    bool has_claim = false, has_later = false;
    for (int i = 0; i < world.claim_count; i++) {
        const struct claim *claim = &world.claims[i];
        const struct made *made = made_of(claim);
        has_claim |= made->due == due;
        has_later |= made->due > due;
        bool is_for_it =
            made->due_ms == due_ms || (made->due == due && serves_due(claim) && !has_later);
        bool is_kept = world.replaced_ns < made->at_ns && host->stale_ns < world.reader.asked_ns;
        if (is_for_it && success_stored_ns(claim) < world.reader.asked_ns && is_kept &&
            !has_lost_its_due(claim) && !meets_wrong_clock(made)) {
            violate("due time %" PRId64 " is listed as lost, but call %d has succeeded", due,
                    claim->serial);
        }
    }
    if (world.replaced_ns == 0 && !world.has_guessed &&
        (!has_later || (!has_claim && !knows_gaps()))) {
        violate("due time %" PRId64 " is listed as lost, but %s", due,
                has_later ? "may be a gap in the schedule" : "no later one has begun");
    }
}

/* --- What must be listed ---------------------------------------------------------------------- */

/* Whether the history had the run when the reader asked. */
static bool is_saved(const struct claim *claim) {
    return claim->noted_ns != 0 && claim->noted_ns < world.reader.asked_ns;
}

/* Claims are in the order of their writes. A due time without a run needs one before it. */
static bool is_lost(int64_t due) {
    bool has_begun = false, has_run = false, has_later = false, has_moved_on = false;
    for (int i = 0; i < world.claim_count; i++) {
        const struct claim *claim = &world.claims[i];
        const struct made *made = made_of(claim);
        if (claim->start_ns == NEVER_NS) {
            /* If a claim's host has died, the claim stays, and others add it to the history. */
            has_moved_on |=
                serves_due(claim) && made->due > due && is_saved(claim) && !claim->voided;
            continue;
        }
        bool is_extra = !serves_due(claim) && !has_moved_on && (has_run || has_begun);
        if (claim->succeeded && (made->due == due || is_extra)) {
            return false;
        }
        if (serves_due(claim)) {
            has_moved_on |= made->due > due;
            has_begun |= made->due < due && !has_moved_on && is_saved(claim);
            has_run |= made->due == due && !has_moved_on;
            has_later |= made->due > due && is_saved(claim);
        }
    }
    return has_later && (has_run || (has_begun && knows_gaps() && !world.has_zones));
}

static void check_complete(const struct board_job *shown, int64_t now_ms) {
    int64_t newest = INT64_MIN;
    for (int i = 0; i < world.claim_count; i++) {
        if (meets_wrong_clock(made_of(&world.claims[i]))) {
            return;
        }
        newest = max_i64(newest, made_of(&world.claims[i])->due);
    }
    if (world.replaced_ns != 0 || world.has_guessed || world.overlap || world.claim_count == 0) {
        return;
    }
    for (int64_t due = newest - JOB_LOST_MAX; due < newest; due++) {
        bool is_listed = false;
        for (size_t i = 0; i < shown->lost_count; i++) {
            is_listed |= due_of(shown->lost_ms[i]) == due;
        }
        if (!is_listed && EPOCH_NS / NS_PER_MS + due * world.period_ms < now_ms && is_lost(due)) {
            violate("due time %" PRId64 " is lost, but not listed", due);
        }
    }
}

/* --- The reader ------------------------------------------------------------------------------- */

static void read_list(int index, const struct board_job *shown) {
    const struct host *host = &world.hosts[index];
    int64_t now_ms = (EPOCH_NS + world.now_ns + host->ahead_ns) / NS_PER_MS;
    for (size_t i = 0; i < shown->lost_count; i++) {
        trace("%s lists due time %" PRId64 " as lost", host->name, due_of(shown->lost_ms[i]));
        check_listed(host, shown->lost_ms[i]);
    }
    check_complete(shown, now_ms);
    world.listed += shown->lost_count;
    if (shown->lost_count > 0 && !host->shuts_down && rng_chance(&world.rng, 300)) {
        int64_t due_ms = shown->lost_ms[rng_index(&world.rng, (int)shown->lost_count)];
        caller_make_up(index, due_of(due_ms), now_ms, due_ms);
    }
}

bool reader_reply(uint64_t connection, struct job_reply reply) {
    if (connection != READER) {
        return false;
    }
    struct board_job shown;
    size_t cursor = 0;
    trace("%s answers the reader: %s", world.hosts[world.current].name,
          reply.kind == JOB_REPLY_OK ? "ok" : reply.text);
    while (reply.kind == JOB_REPLY_OK &&
           jobs_next(world.hosts[world.current].jobs, 0, &cursor, &shown)) {
        if (strcmp(shown.name, "j") == 0) {
            read_list(world.current, &shown);
        }
    }
    return true;
}

/* As `gavelctl jobs`. It gives up its last request. */
void reader_turn(void) {
    struct reader *reader = &world.reader;
    if (world.now_ns < reader->next_ns) {
        return;
    }
    world.current = reader->host;
    if (world.hosts[reader->host].jobs != nullptr) {
        jobs_gone(world.hosts[reader->host].jobs, READER);
    }
    *reader = (struct reader){.host = rng_index(&world.rng, world.host_count),
                              .asked_ns = world.now_ns,
                              .next_ns = world.now_ns + random_ns(1000, world.period_ms / 2)};
    world.current = reader->host;
    if (world.hosts[reader->host].jobs != nullptr) {
        jobs_read(world.hosts[reader->host].jobs, 0, READER);
    }
}
