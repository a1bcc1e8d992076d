/* Carries out gavelctl pause and resume. Both wait until the member's record shows the effect. */
#include "members/admin/command.h"

#include "members/placement/rank.h"

#include <stdio.h>
#include <string.h>

static bool is_meant(const struct command *command, size_t election) {
    return command->request.election == ALL_ELECTIONS || command->request.election == election;
}

static const char *election_meant(const struct command *command) {
    size_t election = command->request.election;
    return election == ALL_ELECTIONS ? "" : command->group->config.elections[election];
}

/* Whether the member's own record agrees in every election meant. True if it has none. */
static bool confirms(const struct command *command, bool paused) {
    const struct group *group = command->group;
    const struct member_record *record = command_member(command);
    for (size_t i = 0; record != nullptr && i < group->config.election_count; i++) {
        struct member_state state;
        if (is_meant(command, i) && rank_reported_state(&group->candidacies[i], record, &state) &&
            (state.out == SIT_OUT_PAUSED) != paused) {
            return false;
        }
    }
    return true;
}

static void begin_waiting(struct command *command) {
    const struct group *group = command->group;
    command->phase = COMMAND_WAITING;
    command->deadline_ns = group->now.boot_ns + command_round_ns(group) + command_drain_ns(group);
}

/* --- Pause ------------------------------------------------------------------------------------ */

enum cover { COVERED, UNCOVERED, COVER_UNKNOWN };

/* Whether the election can do without the target. */
static enum cover find_cover(const struct candidacy *candidacy,
                             const struct member_record *target) {
    const struct group *group = candidacy->group;
    enum cover cover = UNCOVERED;
    /* A holder without a record runs with --members off. */
    if (!rank_competes(candidacy, target, nullptr) ||
        (candidacy->lock_taken && !candidacy->we_hold &&
         roster_find(&group->roster, candidacy->holder) == nullptr) ||
        (!group->config.guest && target != &group->self &&
         rank_competes(candidacy, &group->self, nullptr))) {
        return COVERED;
    }
    for (size_t i = 0; i < group->roster.other_count; i++) {
        const struct member *member = group->roster.others[i];
        if (&member->record != target && !member->late &&
            rank_competes(candidacy, &member->record, nullptr)) {
            if (!group_doubts(group, member)) {
                return COVERED;
            }
            cover = COVER_UNKNOWN;
        }
    }
    return cover;
}

/* Returns false if it has ended the command, or can't tell yet. */
static bool check_pause(struct command *command) {
    const struct group *group = command->group;
    const struct member_record *target = command_member(command);
    if (target == nullptr) {
        command_fail_absent(command, ". Add --force to pause it before it starts");
        return false;
    }
    for (size_t i = 0; i < group->config.election_count; i++) {
        enum cover cover =
            is_meant(command, i) ? find_cover(&group->candidacies[i], target) : COVERED;
        if (cover == COVER_UNKNOWN) {
            /* From now on, the deadline only limits the wait for the store. */
            command->deadline_ns = group->roster.read_ns + 2 * sync_timeout_ns(group);
            command_report(command, "waiting for a sign of life from another member that can lead");
            return false;
        }
        if (cover == UNCOVERED) {
            command_fail(command, "last-member",
                         "%s is the last member that can lead %s; add --force to have no leader",
                         target->identity, group->config.elections[i]);
            return false;
        }
    }
    return true;
}

/* The cell with this member's pause, else the first free one, else CELL_NONE. */
static size_t cell_for(const struct group *group, const struct pause_record *pause) {
    size_t vacant = CELL_NONE;
    for (size_t i = CELL_HISTORY; i-- > CELL_PAUSES;) {
        const struct cell *cell = group->roster.cells[i];
        const struct pause_record *old = roster_pause(&group->roster, i, group->now.real_ns);
        if (old != nullptr && strcmp(old->identity, pause->identity) == 0 &&
            strcmp(old->election, pause->election) == 0) {
            return i;
        }
        vacant = old == nullptr && (cell == nullptr || !cell->damaged) ? i : vacant;
    }
    return vacant;
}

static bool has_ended(const struct group *group, const struct pause_record *pause) {
    return pause->until_ms != 0 && group->now.real_ns / NS_PER_MS >= pause->until_ms;
}

/* Simultaneous pauses all try the first free cell, and only one gets it. The others must then check
 * again, because they may have counted on the member that is now paused. */
static void step_pause_writing(struct command *command) {
    const struct group *group = command->group;
    size_t cell = cell_for(group, &command->pause);
    if (cell == CELL_NONE) {
        command_fail(command, "too-many",
                     "there are %d pauses already; gavelctl members lists them, resume some",
                     PAUSES_MAX);
        return;
    }
    const struct pause_record *stored = roster_pause(&group->roster, cell, group->now.real_ns);
    if (has_ended(group, &command->pause) ||
        (stored != nullptr && stored->until_ms == command->pause.until_ms)) {
        begin_waiting(command);
    } else if (group->roster.exchange != nullptr || command->request.force ||
               check_pause(command)) {
        sync_read_by(group, group->now.boot_ns, false);
    } else if (command->phase != COMMAND_OVER) {
        command->phase = COMMAND_READING;
    }
}

static void await_confirmation(struct command *command) {
    const struct group *group = command->group;
    const struct command_request *request = &command->request;
    char work[WORK_TEXT_SIZE];
    bool at_work =
        command_member(command) == &group->self && work_describe(group, request->election, work);
    bool ended = has_ended(group, &command->pause);
    if (ended && at_work) {
        command_fail(command, "pause-unconfirmed",
                     "the pause ended without effect, because %s; use a longer --for", work);
    } else if (ended) {
        command_fail(command, "pause-unconfirmed",
                     "the pause ended before %s confirmed it; use a longer --for",
                     request->identity);
    } else if (!roster_is_paused(&group->roster, command->pause.identity, command->pause.election,
                                 group->now.real_ns)) {
        command_fail(command, "pause-unconfirmed",
                     "the pause is gone: %s was resumed, or the store has lost its data",
                     request->identity);
    } else if (at_work) {
        begin_waiting(command); /* the time for the step down counts from the work's end */
        command_report(command, "the pause is stored; %s, and steps down after it", work);
    } else if (group_due_or_wake(group, command->deadline_ns)) {
        command_fail(command, "pause-unconfirmed",
                     "the pause is stored, but %s has not confirmed it; see gavelctl members. A "
                     "leader first finishes the work that it has announced, and then waits for its "
                     "application to stop",
                     request->identity);
    } else {
        command_report(command, "the pause is stored; %s will confirm it", request->identity);
    }
}

static void step_pause(struct command *command) {
    const struct command_request *request = &command->request;
    struct pause_record *pause = &command->pause;
    if (command->phase == COMMAND_READING && command_check_home(command) &&
        (request->force || check_pause(command))) {
        snprintf(pause->identity, sizeof pause->identity, "%s", request->identity);
        snprintf(pause->election, sizeof pause->election, "%s", election_meant(command));
        pause->until_ms =
            request->for_ms != 0 ? command->group->now.real_ns / NS_PER_MS + request->for_ms : 0;
        command->phase = COMMAND_WRITING;
    }
    if (command->phase == COMMAND_WRITING) {
        step_pause_writing(command);
    }
    if (command->phase != COMMAND_WAITING) {
        return;
    }
    if (confirms(command, true)) {
        command_succeed(command);
    } else {
        await_confirmation(command);
    }
}

static void write_pause(struct roster *roster, const struct command *command) {
    size_t cell = cell_for(command->group, &command->pause);
    char text[RECORD_TEXT_SIZE];
    if (cell != CELL_NONE) {
        pause_record_format(&command->pause, text);
        roster_replace(roster, cell, text);
    }
}

const struct command_rules pause_rules = {.step = step_pause, .write = write_pause};

/* --- Resume ----------------------------------------------------------------------------------- */

/* A guest may know only one of the members' elections. */
static bool is_only_election(const struct group *group, const struct pause_record *pause) {
    return group->config.election_count == 1 &&
           (!group->config.guest || pause->election[0] == '\0');
}

/* The next cell from `cell` on whose pause the command ends; CELL_HISTORY: none. */
static size_t next_to_delete(const struct command *command, size_t cell) {
    const struct group *group = command->group;
    for (; cell < CELL_HISTORY; cell++) {
        const struct cell *valid = roster_valid(&group->roster, cell);
        if (valid != nullptr && strcmp(valid->pause.identity, command->request.identity) == 0 &&
            (command->request.election == ALL_ELECTIONS || is_only_election(group, &valid->pause) ||
             strcmp(valid->pause.election, election_meant(command)) == 0)) {
            break;
        }
    }
    return cell;
}

static void check_resume(struct command *command) {
    const char *identity = command->request.identity;
    if (command->request.election != ALL_ELECTIONS && command->group->config.election_count > 1 &&
        roster_is_paused(&command->group->roster, identity, "", command->group->now.real_ns)) {
        command_fail(command, "paused-everywhere",
                     "%s is paused in all elections; resume it without --election", identity);
    } else if (command_member(command) == nullptr &&
               next_to_delete(command, CELL_PAUSES) == CELL_HISTORY) {
        command_fail_absent(command, ". It has no pause either");
    } else {
        command->phase = COMMAND_WRITING;
    }
}

static void step_resume(struct command *command) {
    if (command->phase == COMMAND_READING && command_check_home(command)) {
        check_resume(command);
    }
    if (command->phase == COMMAND_WRITING) {
        if (next_to_delete(command, CELL_PAUSES) == CELL_HISTORY) {
            begin_waiting(command);
        } else {
            sync_read_by(command->group, command->group->now.boot_ns, false);
        }
    }
    if (command->phase != COMMAND_WAITING) {
        return;
    }
    if (confirms(command, false)) {
        command_succeed(command);
    } else if (group_due_or_wake(command->group, command->deadline_ns)) {
        command_report(command, "the pause is deleted, but %s did not answer; it may be down",
                       command->request.identity);
        command_succeed(command);
    } else {
        command_report(command, "the pause is deleted; %s will confirm it",
                       command->request.identity);
    }
}

static void write_resume(struct roster *roster, const struct command *command) {
    for (size_t cell = next_to_delete(command, CELL_PAUSES); cell < CELL_HISTORY;
         cell = next_to_delete(command, cell + 1)) {
        roster_replace(roster, cell, nullptr);
    }
}

const struct command_rules resume_rules = {.step = step_resume, .write = write_resume};
