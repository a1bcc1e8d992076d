#include "members/registry/own_record.h"

static void add_parts(struct member_record *self, const struct group *group, bool usual) {
    for (size_t i = 0; i < group->config.election_count && self->part_count < MEMBER_PARTS_MAX;
         i++) {
        const struct candidacy *candidacy = &group->candidacies[i];
        if (usual ==
            (candidacy->state.out == self->usual.out && candidacy->state.app == self->usual.app)) {
            self->parts[self->part_count++] =
                (struct member_part){(uint32_t)candidacy->hash, candidacy->state};
        }
    }
}

struct member_record own_record_write(struct roster *roster, const struct group *group, size_t cell,
                                      int64_t interval_ns) {
    struct member_record next = group->self;
    char text[RECORD_TEXT_SIZE];
    next.beat++;
    next.beat_ms = max_i64(0, group->now.real_ns / NS_PER_MS);
    next.interval_ms = interval_ns / NS_PER_MS;
    next.part_count = 0;
    add_parts(&next, group, false);
    if (group->config.election_count > 1 && group->config.election_count <= MEMBER_PARTS_MAX) {
        add_parts(&next, group, true); /* for members that have only some of our elections */
    }
    flapping_report(&next, group);
    member_record_format(&next, text);
    roster_replace(roster, cell, text);
    return next;
}

/* Gone members, and texts that are nobody's record. */
static bool is_leftover(const struct group *group, const struct cell *cell, int64_t interval_ns) {
    if (cell == nullptr || cell->damaged) {
        return false;
    }
    if (cell->valid) {
        return cell->member.gone;
    }
    return group->roster.read_ns - cell->changed_ns >= GONE_INTERVALS * interval_ns;
}

/* Sidecars that start together would all pick the first cell, so conflicts widen the choice. */
size_t own_record_pick_cell(const struct group *group, int64_t interval_ns) {
    size_t vacant[MEMBERS_MAX];
    size_t count = 0;
    size_t choices =
        group->sync.conflicts < 3 ? (size_t)1 << (2 * group->sync.conflicts) : MEMBERS_MAX;
    for (size_t i = CELL_MEMBERS; i < CELL_PAUSES && count < choices; i++) {
        if (group->roster.cells[i] == nullptr ||
            is_leftover(group, group->roster.cells[i], interval_ns)) {
            vacant[count++] = i;
        }
    }
    return count > 0 ? vacant[group_random(group) % count] : CELL_NONE;
}

/* See wait_for_work.c. A missing record would tell us that the member has shut down. */
static bool may_be_awaited(const struct group *group, const struct cell *cell) {
    bool unstarted = group->config.ask_timeout_ns > 0 && group->activity.last_ns == 0;
    return unstarted && cell->valid && cell->member.record.asked && !cell->member.long_gone;
}

void own_record_delete_leftovers(struct roster *roster, const struct group *group,
                                 int64_t interval_ns) {
    for (size_t i = CELL_MEMBERS; i < CELL_PAUSES; i++) {
        if (is_leftover(group, roster->cells[i], interval_ns) &&
            !may_be_awaited(group, roster->cells[i])) {
            roster_replace(roster, i, nullptr);
        }
    }
    for (size_t i = CELL_PAUSES; i < CELL_HISTORY; i++) {
        /* Another host's clock may be behind ours. */
        if (roster_valid(roster, i) != nullptr &&
            roster_pause(roster, i, group->now.real_ns - group_ttl_ns(group)) == nullptr) {
            roster_replace(roster, i, nullptr);
        }
    }
    const struct cell *transfer = roster_valid(roster, CELL_TRANSFER);
    if (transfer != nullptr &&
        group->now.boot_ns >= transfer->changed_ns + transfer->transfer.end_ms * NS_PER_MS) {
        roster_replace(roster, CELL_TRANSFER, nullptr);
    }
}

/* An unconfirmed attempt to join may have left a second record. That one is soon gone. */
size_t own_record_find_cell(const struct group *group) {
    size_t own = CELL_NONE;
    uint64_t newest = 0;
    for (size_t i = CELL_MEMBERS; i < CELL_PAUSES; i++) {
        const struct cell *cell = roster_valid(&group->roster, i);
        if (cell != nullptr && cell->member.record.id == group->self.id &&
            cell->member.record.beat >= newest) {
            newest = cell->member.record.beat;
            own = i;
        }
    }
    return own;
}
