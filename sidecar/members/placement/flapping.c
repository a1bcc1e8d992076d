/*
 * Counts faults, so that --preempt and --spread don't keep handing leadership to a replica in a
 * crash loop. Suppose that B leads with --preempt 30s, and that the preferred replica A has failed
 * once as the leader. A's application crashes again whenever it has led for 5 s. B then steps down
 * after A has been ready for 60 s, the next time for 120 s, and then for 240 s. It does so at A's
 * first beat after that wait.
 *
 *  - The wait doubles whenever a replica loses leadership through a fault: its application failed,
 *    its command under `exec` without --store ended by itself, or it was unready. An application
 *    that detaches while it leads counts as failed. A wait below one ttl is raised to that before
 *    it is doubled.
 *  - Only the first of several leaders whose work fails in a row counts a fault. So a long outage
 *    rarely turns off --preempt, unless the application's rounds are slow. A preferred replica that
 *    is broken still waits longer each time.
 *  - The wait also doubles each time that the replica's sidecar crashes, except the first time.
 *    With `gavel exec --store`, the sidecar ends with the command, so a fault of the command counts
 *    as such a crash. The leader counts these crashes for each identity, and loses the count if it
 *    is restarted itself.
 *  - A sidecar doesn't count as crashed after `gavelctl pause` or SIGTERM. It may be counted by
 *    mistake if more than 20 elections change their leader at once, or if it restarts after `resign
 *    --leaving` before its successor has recorded the cause.
 *  - The count starts again once the replica has led for a day.
 *  - A fault normally delays a replica only in the election where it happened. But a member's
 *    record has room for the faults of only four elections, or of one if the sidecar has about 25
 *    to 36 elections. A fault that doesn't fit delays that member in all its elections.
 */
#include "members/placement/flapping.h"

#include "base/memory.h"
#include "members/registry/history_read.h"

#include <string.h>

/* Earlier faults no longer count for a member whose grant has lasted this long. */
constexpr int64_t FORGIVEN_NS = 86400 * NS_PER_S;

/* A member for which we have stepped down by --preempt or --spread. */
struct handover {
    uint64_t member;  /* the hash of its identity */
    uint64_t process; /* the id in its record, the last time */
    uint64_t token;   /* changes of leader with lower ones are out of date */
    unsigned restarts;
    bool left_on_purpose; /* so its next process does not count as a restart */
};

/* --- Our own faults --------------------------------------------------------------------------- */

static bool is_fault(enum election_reason reason) {
    return reason == REASON_UNREADY || reason == REASON_APP_GONE || reason == REASON_APP_HUNG ||
           reason == REASON_APP_UNHEALTHY;
}

void flapping_observe(struct flapping *flapping, const struct candidacy *candidacy) {
    const struct view *view = &candidacy->election->view;
    bool works = view->state != STATE_UNKNOWN && !candidacy->election->settings_refused &&
                 (view->sit_out == SIT_OUT_NONE || view->sit_out == SIT_OUT_APP_STOPPING);
    bool first_app = candidacy->election->app.attached && candidacy->state.app != MEMBER_APP_SEEN;
    if (!works || !flapping->works || first_app) {
        flapping->works_since_ns = candidacy->group->now.boot_ns;
    }
    flapping->works = works;
    if (candidacy->we_lead && view->state != STATE_LEADER) {
        /* An outage is no crash loop, so only the first leader whose work fails counts it. */
        bool excused = view->reason == REASON_UNREADY &&
                       candidacy->step_down.left_for == CAUSE_WORK_FAILING &&
                       candidacy->failing_work.inherited;
        flapping->lost_by_fault = flapping->lost_by_fault || (is_fault(view->reason) && !excused);
        if (candidacy->group->now.boot_ns - candidacy->leads_since_ns >= FORGIVEN_NS) {
            flapping->losses = 0;
        }
    }
}

/* gavel exec resigns however its command ends, so the reason for stepping down doesn't show it. */
void flapping_app_ended(struct flapping *flapping, const struct candidacy *candidacy,
                        enum app_end end) {
    if (end != APP_END_SHUTDOWN && candidacy->led_token != 0 &&
        candidacy->led_token == candidacy->token) {
        flapping->lost_by_fault = true;
    }
}

static struct steadiness own_steadiness(const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    int64_t since_ns = max_i64(candidacy->flapping.works_since_ns, group->cause_since_ns);
    int64_t ms = 0; /* tells the others that we can't work */
    if (candidacy->flapping.works) {
        ms = max_i64(1, (group->now.boot_ns - since_ns) / NS_PER_MS);
    }
    return (struct steadiness){.ms = min_i64(ms, STEADY_MAX_MS),
                               .losses = candidacy->flapping.losses,
                               .led_unready = candidacy->step_down.left_unready_ns != 0};
}

/* Lower is worse. */
static int64_t merit(struct steadiness steadiness) {
    return steadiness.ms >> (steadiness.losses + steadiness.led_unready);
}

static bool is_same(struct steadiness one, struct steadiness other) {
    return one.ms == other.ms && one.losses == other.losses && one.led_unready == other.led_unready;
}

/* The worst elections are listed, so that their faults don't count against the others. */
void flapping_report(struct member_record *self, const struct group *group) {
    struct steady_part worst[STEADY_PARTS_MAX + 1];
    struct steadiness rest = {.ms = STEADY_MAX_MS};
    size_t count = 0;
    for (size_t i = 0; i < group->config.election_count; i++) {
        const struct candidacy *candidacy = &group->candidacies[i];
        if (candidacy->state.out != SIT_OUT_NONE) {
            continue;
        }
        if (count > STEADY_PARTS_MAX) {
            steadiness_merge(&rest, worst[--count].steadiness);
        }
        struct steady_part part = {(uint32_t)candidacy->hash, own_steadiness(candidacy)};
        size_t at = count++;
        for (; at > 0 && merit(part.steadiness) < merit(worst[at - 1].steadiness); at--) {
            worst[at] = worst[at - 1];
        }
        worst[at] = part;
    }
    if (count == 0) {
        rest.ms = 0;
    } else {
        steadiness_merge(&rest, worst[--count].steadiness);
    }
    while (count > 0 && is_same(worst[count - 1].steadiness, rest)) {
        count--;
    }
    self->steadiness = rest;
    self->steady_count = count;
    memcpy(self->steady_parts, worst, count * sizeof *worst);
}

/* --- Other members ---------------------------------------------------------------------------- */

struct steadiness flapping_reported(const struct candidacy *candidacy,
                                    const struct member_record *record) {
    for (size_t i = 0; i < record->steady_count; i++) {
        if (record->steady_parts[i].election == (uint32_t)candidacy->hash) {
            return record->steady_parts[i].steadiness;
        }
    }
    return record->steadiness;
}

static struct handover *find_handover(const struct flapping *flapping, uint64_t member) {
    for (size_t i = 0; i < flapping->handover_count; i++) {
        if (flapping->handovers[i].member == member) {
            return &flapping->handovers[i];
        }
    }
    return nullptr;
}

static void remove_handover(struct flapping *flapping, struct handover *handover) {
    size_t behind = --flapping->handover_count - (size_t)(handover - flapping->handovers);
    memmove(handover, handover + 1, behind * sizeof *handover);
}

void flapping_read_history(struct flapping *flapping, const struct candidacy *candidacy) {
    const struct group *group = candidacy->group;
    for (size_t i = CELL_HISTORY; flapping->handover_count > 0 && i < CELL_TRANSFER; i++) {
        const struct cell *cell = roster_valid(&group->roster, i);
        if (cell == nullptr || strcmp(cell->leader.election, candidacy->name) != 0) {
            continue;
        }
        const struct leader_record *change = &cell->leader;
        struct handover *handover = find_handover(flapping, record_hash(change->previous_holder));
        if (handover != nullptr && change->token >= handover->token) {
            handover->token = change->token;
            handover->left_on_purpose = history_meaning(history_why(group, change)).planned;
        }
    }
}

static unsigned count_restarts(const struct candidacy *candidacy, const struct member *member) {
    const struct handover *handover = find_handover(&candidacy->flapping, member->hash);
    if (handover == nullptr) {
        return 0;
    }
    bool crashed = handover->process != member->record.id && !handover->left_on_purpose;
    return handover->restarts + (crashed && handover->restarts < LOSSES_MAX);
}

/* One restart is not a crash loop, so it costs nothing. */
unsigned flapping_doublings(const struct candidacy *candidacy, const struct member *member) {
    unsigned restarts = count_restarts(candidacy, member);
    return flapping_reported(candidacy, &member->record).losses + restarts - (restarts > 0);
}

/* The time since the member's last beat doesn't count, because it may have failed in it. */
bool flapping_has_lasted(const struct candidacy *candidacy, const struct member *member,
                         int64_t delay_ns) {
    unsigned doublings = flapping_doublings(candidacy, member);
    int64_t lasted_ns = flapping_reported(candidacy, &member->record).ms * NS_PER_MS;
    if (doublings > 0) {
        delay_ns = max_i64(delay_ns, group_ttl_ns(candidacy->group));
    }
    return lasted_ns >> doublings >= delay_ns;
}

void flapping_hand_over(struct flapping *flapping, const struct candidacy *candidacy,
                        const struct member *member) {
    struct handover next = {member->hash, member->record.id, candidacy->token + 1,
                            count_restarts(candidacy, member), false};
    struct handover *last = find_handover(flapping, member->hash);
    if (last != nullptr || flapping->handover_count == MEMBERS_MAX) {
        remove_handover(flapping, last != nullptr ? last : flapping->handovers);
    }
    flapping->handovers =
        memory_grow(flapping->handovers, flapping->handover_count + 1, sizeof next);
    flapping->handovers[flapping->handover_count++] = next;
}

bool flapping_new_holder(struct flapping *flapping, const struct candidacy *candidacy,
                         uint64_t holder) {
    const struct group *group = candidacy->group;
    struct handover *handover = find_handover(flapping, candidacy->holder);
    if (handover != nullptr && group->now.boot_ns - candidacy->seen_ns >= FORGIVEN_NS) {
        remove_handover(flapping, handover);
    }
    bool lost = flapping->lost_by_fault && holder != group->hash && flapping->losses < LOSSES_MAX;
    flapping->losses += lost;
    flapping->lost_by_fault = false;
    return lost;
}
