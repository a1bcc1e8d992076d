#include "members/registry/history_read.h"

#include <string.h>

size_t history_find_cell(const struct roster *roster, const char *election, uint64_t token) {
    for (size_t i = CELL_HISTORY; i < CELL_TRANSFER; i++) {
        const struct cell *cell = roster_valid(roster, i);
        if (cell != nullptr && cell->leader.token == token &&
            strcmp(cell->leader.election, election) == 0) {
            return i;
        }
    }
    return CELL_NONE;
}

bool history_has_forgotten(const struct roster *roster, const char *election) {
    for (size_t i = CELL_HISTORY; i < CELL_TRANSFER; i++) {
        const struct cell *cell = roster_valid(roster, i);
        if (roster->cells[i] == nullptr ||
            (cell != nullptr && strcmp(cell->leader.election, election) == 0)) {
            return false;
        }
    }
    return true;
}

const struct leader_record *history_find_previous(const struct roster *roster,
                                                  const struct leader_record *change) {
    const struct leader_record *found = nullptr;
    for (size_t i = CELL_HISTORY; i < CELL_TRANSFER; i++) {
        const struct cell *cell = roster_valid(roster, i);
        if (cell != nullptr && cell->leader.token < change->token &&
            (found == nullptr || cell->leader.token > found->token) &&
            strcmp(cell->leader.election, change->election) == 0) {
            found = &cell->leader;
        }
    }
    bool named = change->previous_holder[0] != '\0';
    return found != nullptr && named && strcmp(found->holder, change->previous_holder) != 0
               ? nullptr
               : found;
}

enum lease_end history_lease_end(const struct leader_record *change) {
    for (enum lease_end end = LEASE_UNKNOWN; end <= LEASE_COMEBACK; end++) {
        if (strcmp(change->previous_lease, lease_end_name(end)) == 0) {
            return end;
        }
    }
    return LEASE_EXPIRED;
}

const char *history_reported_why(const struct roster *roster, const struct leader_record *change) {
    const struct leader_record *previous = history_find_previous(roster, change);
    bool sure = change->previous_holder[0] != '\0' || history_lease_end(change) == LEASE_RELEASED;
    return previous != nullptr && sure ? previous->ended : "";
}

const char *history_previous_holder(const struct roster *roster,
                                    const struct leader_record *change) {
    if (history_reported_why(roster, change)[0] == '\0') {
        return change->previous_holder;
    }
    return history_find_previous(roster, change)->holder;
}

const char *history_why(const struct group *group, const struct leader_record *change) {
    const char *reported = history_reported_why(&group->roster, change);
    return reported[0] != '\0' ? reported : change->why;
}

/* A word is the name of a reason, an application's end, a cause or a pause, or WHY_UNRELIABLE. */
struct why_meaning history_meaning(const char *word) {
    static const struct why_meaning meanings[] = {
        {"shutdown", .planned = true},        {"resigned", .planned = true},
        {"pod-terminating", .planned = true}, {"resign-leaving", .planned = true},
        {"paused", .planned = true},          {"transferred", .planned = true},
        {"preempted", .planned = true},       {"rebalanced", .planned = true},
        {"app-gone", .fault = true},          {"app-hung", .fault = true},
        {"app-unhealthy", .fault = true},     {"unready", .fault = true},
        {"store-unreachable", .fault = true}, {"store-refused", .fault = true},
        {"command-failed", .fault = true},    {"command-crashed", .fault = true},
        {"pod-not-ready", .fault = true},     {"not-asked", .fault = true},
        {"port-closed", .fault = true},       {"work-stuck", .fault = true},
        {"work-failing", .fault = true},      {WHY_UNRELIABLE, .fault = true}};
    for (size_t i = 0; i < sizeof meanings / sizeof *meanings; i++) {
        if (strcmp(word, meanings[i].word) == 0) {
            return meanings[i];
        }
    }
    return (struct why_meaning){.word = word};
}

static bool is_unplanned(const struct group *group, const struct leader_record *change) {
    if (history_lease_end(change) == LEASE_RELEASED) {
        return history_meaning(history_why(group, change)).fault;
    }
    /* The very first leader has replaced nobody. */
    return change->previous_holder[0] != '\0' ||
           history_find_previous(&group->roster, change) != nullptr;
}

void history_survey(const struct candidacy *candidacy, struct board_survey *survey) {
    const struct group *group = candidacy->group;
    int64_t since_ms = group->now.real_ns / NS_PER_MS - BOARD_FLAPPING_MINUTES * INT64_C(60000);
    survey->leaders = survey->faults = 0;
    survey->unplanned_ms = 0;
    for (size_t i = CELL_HISTORY; i < CELL_TRANSFER; i++) {
        const struct cell *cell = roster_valid(&group->roster, i);
        if (cell == nullptr || strcmp(cell->leader.election, candidacy->name) != 0) {
            continue;
        }
        bool recent = cell->leader.at_ms > since_ms;
        survey->leaders += recent;
        if (is_unplanned(group, &cell->leader)) {
            survey->faults += recent;
            survey->unplanned_ms = max_i64(survey->unplanned_ms, cell->leader.at_ms);
        }
    }
}

/* Hosts' clocks may differ, but the tokens of one election give the true order. */
size_t history_list(const struct group *group, const struct leader_record *list[HISTORY_MAX]) {
    size_t count = 0;
    for (size_t i = CELL_HISTORY; i < CELL_TRANSFER; i++) {
        const struct cell *cell = roster_valid(&group->roster, i);
        if (cell == nullptr) {
            continue;
        }
        size_t at = count++;
        for (; at > 0 && list[at - 1]->at_ms < cell->leader.at_ms; at--) {
            list[at] = list[at - 1];
        }
        list[at] = &cell->leader;
    }
    for (size_t i = 0; i < count; i++) {
        for (size_t k = i + 1; k < count; k++) {
            const struct leader_record *first = list[i];
            if (list[k]->token > first->token && strcmp(list[k]->election, first->election) == 0) {
                list[i] = list[k];
                list[k] = first;
            }
        }
    }
    return count;
}
