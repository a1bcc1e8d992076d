#include "members/admin/transfer.h"

#include "members/placement/rank.h"

#include <stdio.h>
#include <string.h>

/* --- Every member ----------------------------------------------------------------------------- */

static bool owes_report(const struct group *group) {
    const struct cell *cell = roster_valid(&group->roster, CELL_TRANSFER);
    const struct candidacy *candidacy = group->to_transfer;
    return cell != nullptr && candidacy != nullptr && candidacy->we_lead && candidacy->pinned &&
           !cell->transfer.done && strcmp(cell->transfer.target, group->self.identity) == 0;
}

bool transfer_is_fulfilled(const struct group *group) {
    const struct candidacy *candidacy = group->to_transfer;
    const struct cell *cell = roster_valid(&group->roster, CELL_TRANSFER);
    return cell != nullptr && candidacy != nullptr && candidacy->we_hold && !cell->transfer.done &&
           candidacy->predecessor_token <= cell->transfer.token &&
           group->now.boot_ns < cell->changed_ns + cell->transfer.end_ms * NS_PER_MS &&
           strcmp(cell->transfer.target, group->self.identity) == 0;
}

uint64_t transfer_acknowledge(const struct group *group) {
    const struct candidacy *candidacy = group->to_transfer;
    const struct cell *cell = candidacy != nullptr ? candidacy_transfer(candidacy) : nullptr;
    if (cell != nullptr && group->self.transfer != cell->transfer.id && !candidacy->we_hold) {
        sync_soon(group, true);
    }
    return cell != nullptr ? cell->transfer.id : group->self.transfer;
}

void transfer_plan_report(const struct group *group) {
    if (owes_report(group)) {
        sync_read_by(group, group->roster.read_ns + group_ttl_ns(group) / 50, false);
    }
}

void transfer_write(struct roster *roster, const struct group *group) {
    if (owes_report(group)) {
        struct transfer_record record = roster->cells[CELL_TRANSFER]->transfer;
        char text[RECORD_TEXT_SIZE];
        record.done = true;
        transfer_record_format(&record, text);
        roster_replace(roster, CELL_TRANSFER, text);
    }
}

/* --- The command ------------------------------------------------------------------------------ */

static const char *holder_name(const struct candidacy *candidacy) {
    return candidacy->we_hold ? candidacy->group->self.identity : candidacy->election->view.holder;
}

static bool holder_has_app(const struct candidacy *candidacy) {
    const struct member *holder = roster_find(&candidacy->group->roster, candidacy->holder);
    struct member_state state = candidacy->state;
    bool known =
        candidacy->we_hold || (holder != nullptr && rank_state(candidacy, &holder->record, &state));
    return known && state.app == MEMBER_APP_SEEN;
}

/* These return false after they have ended the command. */

static bool check_target(struct command *command, const struct candidacy *candidacy) {
    const struct member_record *target = command_member(command);
    const char *identity = command->request.identity;
    struct member_state state;
    if (target == nullptr) {
        command_fail_absent(command, "");
    } else if (!rank_state(candidacy, target, &state)) {
        command_fail(command, "member-unavailable", "%s does not take part in %s", identity,
                     candidacy->name);
    } else if (state.out != SIT_OUT_NONE) {
        command_fail(command, "member-unavailable", "%s does not compete (%s)", identity,
                     sit_out_name(state.out));
    } else if (member_cause_condition(target->cause) == CONDITION_LEAVING) {
        command_fail(command, "member-unavailable", "%s is leaving (%s)", identity,
                     member_cause_name(target->cause));
    } else if (state.app == MEMBER_APP_NEVER_SEEN && holder_has_app(candidacy)) {
        command_fail(command, "member-unavailable",
                     "%s has no application attached, so the work would stop; start one there",
                     identity);
    } else if (target == &command->group->self && command->group->sync.full) {
        command_fail(command, "member-unavailable",
                     "%s has no record, because there are %d members already", identity,
                     MEMBERS_MAX);
    }
    return command->phase != COMMAND_OVER;
}

static bool check_holder(struct command *command, const struct candidacy *candidacy) {
    const struct group *group = command->group;
    if (!candidacy->lock_taken) {
        command_fail(command, "no-leader", "nobody leads %s; gavelctl status says why",
                     candidacy->name);
    } else if (candidacy->we_lead && record_hash(command->request.identity) == group->hash) {
        command->pins = true;
        command_succeed(command);
    } else if (!candidacy->we_hold && roster_find(&group->roster, candidacy->holder) == nullptr &&
               group->roster.other_count + 1 < MEMBERS_MAX) {
        command_fail(command, "member-unavailable",
                     "%s leads but is not a member, so it would not see the request; it may "
                     "have --members off. Run gavelctl resign there",
                     holder_name(candidacy));
    }
    return command->phase != COMMAND_OVER;
}

static void prepare(struct command *command, const struct candidacy *candidacy) {
    struct transfer_record *record = &command->transfer;
    int64_t begin_ns = command_round_ns(command->group);
    int64_t end_ns =
        begin_ns + command_drain_ns(command->group) + grant_wait_ns(&candidacy->election->grant);
    *record =
        (struct transfer_record){.id = group_random(command->group) | 1,
                                 .token = candidacy->token,
                                 .begin_ms = min_i64(begin_ns / NS_PER_MS, RECORD_SPAN_MAX_MS),
                                 .end_ms = min_i64(end_ns / NS_PER_MS, RECORD_SPAN_MAX_MS)};
    snprintf(record->election, sizeof record->election, "%s", candidacy->name);
    snprintf(record->target, sizeof record->target, "%s", command->request.identity);
    command->phase = COMMAND_WRITING;
}

const struct cell *transfer_in_progress(const struct group *group) {
    const struct cell *cell = roster_valid(&group->roster, CELL_TRANSFER);
    const struct candidacy *candidacy = group->to_transfer;
    if (cell == nullptr || cell->transfer.done) {
        return nullptr;
    }
    if (candidacy != nullptr &&
        !(candidacy->lock_taken && candidacy->holder == record_hash(cell->transfer.target)) &&
        candidacy_transfer(candidacy) == nullptr) {
        return nullptr;
    }
    /* Past its first part, it only lasts for a handover that has begun. */
    bool begun =
        candidacy != nullptr && (!candidacy->lock_taken || candidacy->token > cell->transfer.token);
    int64_t span_ms = begun ? cell->transfer.end_ms : cell->transfer.begin_ms;
    return group->now.boot_ns < cell->changed_ns + span_ms * NS_PER_MS ? cell : nullptr;
}

static void step_writing(struct command *command) {
    const struct cell *stored = command->group->roster.cells[CELL_TRANSFER];
    const struct cell *open = transfer_in_progress(command->group);
    bool same = open != nullptr &&
                strcmp(open->transfer.election, command->transfer.election) == 0 &&
                strcmp(open->transfer.target, command->transfer.target) == 0;
    /* Joining a forged request must not make this command last for a day. */
    same = same && open->transfer.end_ms <= 2 * command->transfer.end_ms;
    if (same ||
        (stored != nullptr && stored->valid && stored->transfer.id == command->transfer.id)) {
        command->transfer = stored->transfer;
        command->deadline_ns = stored->changed_ns + stored->transfer.end_ms * NS_PER_MS;
        command->phase = COMMAND_WAITING;
    } else if (open != nullptr) {
        command_fail(command, "transfer-busy",
                     "a transfer of %s to %s is in progress; try again after it",
                     open->transfer.election, open->transfer.target);
    } else if (stored != nullptr && stored->damaged) {
        command_fail(command, "store-unavailable",
                     "the record \"transfer\" was not written by gavel: delete it from the store");
    } else {
        sync_read_by(command->group, command->group->now.boot_ns, false);
    }
}

static void report_progress(struct command *command, const struct candidacy *candidacy) {
    const struct member *awaited = nullptr;
    for (size_t i = 0; i < command->group->roster.other_count; i++) {
        const struct member *member = command->group->roster.others[i];
        if (step_down_awaits(candidacy, member, &command->transfer) &&
            (awaited == nullptr ||
             strcmp(member->record.identity, command->transfer.target) == 0)) {
            awaited = member;
        }
    }
    if (!candidacy->lock_taken) {
        command_report(command,
                       candidacy->store_fails ? "waiting for the store" : "the lease is free");
    } else if (candidacy->holder == record_hash(command->transfer.target)) {
        command_report(command, "%s has the lease, and will confirm that it leads",
                       command->transfer.target);
    } else if (awaited == nullptr && command_member(command) != nullptr) {
        command_report(command, "%s is handing over, after any work that it has announced",
                       holder_name(candidacy));
    } else {
        command_report(command, "%s works on until %s has seen the request", holder_name(candidacy),
                       awaited != nullptr ? awaited->record.identity : command->transfer.target);
    }
}

/* Whether the leader can no longer begin, because the target has never shown that it knows. */
static bool target_is_silent(const struct command *command) {
    const struct member_record *target = command_member(command);
    int64_t begin_ns =
        command->deadline_ns - (command->transfer.end_ms - command->transfer.begin_ms) * NS_PER_MS;
    return (target == nullptr || target->transfer != command->transfer.id) &&
           command->group->roster.read_ns >= begin_ns;
}

/* We lead, so we know that the request waits for our application, and when it is too late. */
static void await_work(struct command *command, const struct cell *cell, const char *work) {
    const struct member_record *target = command_member(command);
    bool target_knows = target != nullptr && target->transfer == command->transfer.id;
    if (target_knows &&
        group_due_or_wake(command->group, cell->unseen_ns + cell->transfer.begin_ms * NS_PER_MS)) {
        command_fail(command, "transfer-failed",
                     "the request has expired, because %s. Try again, or use gavelctl pause, which "
                     "takes effect after work of any length",
                     work);
    } else {
        command_report(command, "%s, and hands over after it", work);
    }
}

static void step_waiting(struct command *command, const struct candidacy *candidacy) {
    const struct group *group = command->group;
    const struct cell *cell = roster_valid(&group->roster, CELL_TRANSFER);
    const char *target = command->transfer.target;
    bool ours = cell != nullptr && cell->transfer.id == command->transfer.id;
    bool target_holds = candidacy->lock_taken && candidacy->holder == record_hash(target);
    char work[WORK_TEXT_SIZE];
    if (ours ? cell->transfer.done : target_holds) {
        /* Our own answers should name the new leader before the caller asks for them. */
        if (target_holds || group_due_or_wake(group, cell->changed_ns + group_ttl_ns(group) / 2)) {
            command_succeed(command);
        } else {
            command->look_ns = cell->changed_ns;
        }
    } else if (candidacy->lock_taken && !target_holds &&
               candidacy->token > command->transfer.token) {
        command_fail(command, "transfer-failed",
                     "%s did not take over; %s has the lease with a new token. Try again", target,
                     holder_name(candidacy));
    } else if (!ours) {
        command_fail(command, "transfer-failed",
                     "the request is no longer in the store; see gavelctl status");
    } else if (!target_holds && target_is_silent(command)) {
        command_fail(command, "transfer-failed",
                     "%s has not seen the request, and may be down; the leader stays", target);
    } else if (!target_holds && work_describe(group, command->request.election, work)) {
        await_work(command, cell, work);
    } else if (group_due_or_wake(group, command->deadline_ns)) {
        command_fail(
            command, "transfer-failed",
            "the request has expired, and %s does not lead yet; see gavelctl status on the "
            "leader, which may have announced work or may still be stopping its application",
            target);
    } else {
        report_progress(command, candidacy);
    }
}

static void step_command(struct command *command) {
    const struct candidacy *candidacy = &command->group->candidacies[command->request.election];
    /* The request names the holder's token, so that must be fresh too. */
    if (command->phase == COMMAND_READING &&
        (candidacy->we_hold || candidacy->election->last_reply_ns >= command->started_ns) &&
        check_target(command, candidacy) && check_holder(command, candidacy)) {
        prepare(command, candidacy);
    }
    if (command->phase == COMMAND_WRITING) {
        step_writing(command);
    }
    if (command->phase == COMMAND_WAITING) {
        step_waiting(command, candidacy);
    }
}

static void write_command(struct roster *roster, const struct command *command) {
    char text[RECORD_TEXT_SIZE];
    transfer_record_format(&command->transfer, text);
    roster_replace(roster, CELL_TRANSFER, text);
}

const struct command_rules transfer_rules = {.step = step_command, .write = write_command};
