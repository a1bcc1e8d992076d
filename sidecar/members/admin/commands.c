#include "members/admin/commands.h"

#include "base/memory.h"
#include "members/admin/transfer.h"
#include "members/candidacy.h"

#include <stdlib.h>

static void step_leave(struct command *command) {
    for (size_t i = 0; i < command->group->config.election_count; i++) {
        const struct candidacy *candidacy = &command->group->candidacies[i];
        bool skipped = command->request.no_wait && work_defers_step_down(candidacy);
        if (candidacy->step_down.must_release && !skipped) {
            return;
        }
    }
    char work[WORK_TEXT_SIZE];
    if (command->request.no_wait && work_describe(command->group, ALL_ELECTIONS, work)) {
        command_fail(command, "at-work", "%s", work);
    } else {
        command_succeed(command);
    }
}

static const struct command_rules *rules_of(const struct command *command) {
    static const struct command_rules read_rules = {.step = command_succeed};
    static const struct command_rules leave_rules = {.step = step_leave};
    static const struct command_rules *const rules[] = {[COMMAND_READ] = &read_rules,
                                                        [COMMAND_TRANSFER] = &transfer_rules,
                                                        [COMMAND_PAUSE] = &pause_rules,
                                                        [COMMAND_RESUME] = &resume_rules,
                                                        [COMMAND_LEAVE] = &leave_rules};
    return rules[command->request.kind];
}

static void remove_command(struct group *group, struct command *command) {
    list_remove(&group->commands, &command->link);
    group->command_count--;
    free(command);
}

void commands_start(struct group *group, const struct command_request *request) {
    struct command *command = memory_zeroed(1, sizeof *command);
    int64_t now_ns = group->now.boot_ns;
    *command = (struct command){.group = group,
                                .request = *request,
                                .started_ns = now_ns,
                                .deadline_ns = now_ns + 2 * sync_timeout_ns(group)};
    list_append(&group->commands, &command->link);
    group->command_count++;
    group_wake_at(group, now_ns);
    if (request->kind == COMMAND_LEAVE) {
        command->phase = COMMAND_WAITING;
    } else if (!group_has_records(group)) {
        command_fail(command, "members-off",
                     "this needs the members' records, but --members is off");
    } else if (group->command_count > COMMANDS_MAX) {
        command_fail(command, "too-many", "%d commands are in progress already", COMMANDS_MAX);
    } else {
        sync_read_for_command(&group->sync, group);
        if (request->kind == COMMAND_TRANSFER) {
            candidacy_look(group, request->election, now_ns);
        }
    }
    if (command->phase == COMMAND_OVER) {
        remove_command(group, command);
    }
}

void commands_cancel(struct group *group, uint64_t caller) {
    LIST_EACH (command, &group->commands, struct command, link) {
        if (command->request.caller == caller) {
            remove_command(group, command);
        }
    }
}

static void fail_for_store(struct command *command, const char *problem) {
    static const char *const texts[] = {
        [COMMAND_READING] = "cannot read the members' records",
        [COMMAND_WRITING] = "the request may or may not be stored",
        [COMMAND_WAITING] = "the request was stored, but its outcome is unknown",
    };
    assert(command->phase != COMMAND_OVER);
    command_fail(command, "store-unavailable", "%s: %s", texts[command->phase], problem);
}

/* A guest's answers would otherwise say that nobody leads. */
static bool has_read_locks(const struct group *group) {
    for (size_t i = 0; group->config.guest && i < group->config.election_count; i++) {
        const struct election *election = group->candidacies[i].election;
        if (election == nullptr || election->last_reply_ns == 0) {
            return false;
        }
    }
    return true;
}

void commands_step(struct group *group) {
    LIST_EACH (command, &group->commands, struct command, link) {
        bool read = command->phase != COMMAND_READING ||
                    (group->roster.read_all_ns >= command->started_ns && has_read_locks(group));
        if (command->phase == COMMAND_WAITING && command->request.kind != COMMAND_LEAVE &&
            group->sync.failures > 0 && group_due_or_wake(group, command->deadline_ns)) {
            fail_for_store(command, group->sync.problem.text);
        }
        if (command->phase != COMMAND_OVER && read) {
            rules_of(command)->step(command);
        }
        if (command->pins) {
            candidacy_pin(group, command->request.election);
        } else if (command->look_ns != 0) {
            candidacy_look(group, command->request.election, command->look_ns);
        }
        if (command->phase < COMMAND_WAITING && group_due_or_wake(group, command->deadline_ns)) {
            fail_for_store(command, "the store does not reply in time");
        }
        if (command->phase == COMMAND_OVER) {
            remove_command(group, command);
        }
    }
}

void commands_write(struct group *group) {
    LIST_EACH (command, &group->commands, struct command, link) {
        if (command->phase == COMMAND_WRITING) {
            rules_of(command)->write(&group->roster, command);
        }
    }
}

void commands_exchange_failed(struct group *group) {
    LIST_EACH (command, &group->commands, struct command, link) {
        if (command->phase < COMMAND_WAITING) {
            fail_for_store(command, group->sync.problem.text);
        }
    }
}
