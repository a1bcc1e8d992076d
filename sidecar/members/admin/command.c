#include "members/admin/command.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static void send_reply(struct command *command, struct admin_reply reply) {
    assert(command->phase != COMMAND_OVER);
    command->phase = reply.kind == ADMIN_WAIT ? command->phase : COMMAND_OVER;
    command->group->config.reply(command->group->config.context, command->request.caller, &reply);
}

void command_succeed(struct command *command) {
    send_reply(command, (struct admin_reply){.kind = ADMIN_OK});
}

void command_fail(struct command *command, const char *code, const char *format, ...) {
    char text[REPLY_TEXT_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    send_reply(command, (struct admin_reply){ADMIN_ERROR, code, text});
}

void command_report(struct command *command, const char *format, ...) {
    const struct group *group = command->group;
    char text[REPLY_TEXT_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    if (group->sync.failures > 0) { /* what we know may be out of date */
        snprintf(text, sizeof text, "waiting for the store: %.400s", group->sync.problem.text);
    }
    if (record_hash(text) != command->said) {
        command->said = record_hash(text);
        send_reply(command, (struct admin_reply){.kind = ADMIN_WAIT, .text = text});
    }
}

const struct member_record *command_member(const struct command *command) {
    uint64_t hash = record_hash(command->request.identity);
    const struct member *member = roster_find(&command->group->roster, hash);
    if (hash == command->group->hash) {
        return &command->group->self;
    }
    return member != nullptr ? &member->record : nullptr;
}

void command_fail_absent(struct command *command, const char *cure) {
    const struct group *group = command->group;
    const char *identity = command->request.identity;
    for (size_t i = CELL_MEMBERS; i < CELL_PAUSES; i++) {
        const struct cell *cell = roster_valid(&group->roster, i);
        if (cell != nullptr && strcmp(cell->member.record.identity, identity) == 0) {
            command_fail(command, "member-unavailable", "%s is gone: its beat has stopped%s",
                         identity, cure);
            return;
        }
    }
    if (group->roster.other_count + (group->sync.cell != CELL_NONE ? 1 : 0) >= MEMBERS_MAX) {
        command_fail(command, "unknown-member",
                     "%s is not a member, but may be running: gavel lists at most %d members%s",
                     identity, MEMBERS_MAX, cure);
        return;
    }
    for (size_t i = 0; i < group->roster.other_count; i++) {
        const char *other = group->roster.others[i]->record.identity;
        if (strncmp(other, identity, strlen(identity)) == 0) {
            command_fail(command, "unknown-member",
                         "%s is not a member; did you mean %s? gavelctl members lists them%s",
                         identity, other, cure);
            return;
        }
    }
    if (group->config.guest && group->roster.other_count == 0) {
        command_fail(command, "unknown-member", "%s is not a member: %s has none. %s%s", identity,
                     group->config.elections[group->config.home], MEMBERS_ELSEWHERE_TEXT, cure);
        return;
    }
    command_fail(command, "unknown-member", "%s is not a member; gavelctl members lists them%s",
                 identity, cure);
}

bool command_check_home(struct command *command) {
    const struct group *group = command->group;
    if (!group->config.guest || command_member(command) != nullptr) {
        return true;
    }
    uint64_t hash = record_hash(command->request.identity);
    for (size_t i = 0; i < group->config.election_count; i++) {
        const struct candidacy *candidacy = &group->candidacies[i];
        if (candidacy->lock_taken &&
            (candidacy->holder == hash || group->roster.other_count == 0)) {
            command_fail(
                command, "unknown-member",
                "%s holds %s but has no member record here, so this would have no effect. %s",
                candidacy->election->view.holder, candidacy->name, MEMBERS_ELSEWHERE_TEXT);
            return false;
        }
    }
    if (command->request.force && group->roster.other_count == 0) {
        command_report(command, "%s has no members, so none confirms this. %s",
                       group->config.elections[group->config.home], MEMBERS_ELSEWHERE_TEXT);
    }
    return true;
}

int64_t command_round_ns(const struct group *group) {
    int64_t interval_ns = sync_interval_ns(group);
    int64_t longest_ns = interval_ns;
    for (size_t i = 0; i < group->roster.other_count; i++) {
        longest_ns = max_i64(longest_ns, group->roster.others[i]->record.interval_ms * NS_PER_MS);
    }
    /* A forged record must not make a command last for days. */
    return GONE_INTERVALS * min_i64(longest_ns, 4 * interval_ns) + group_ttl_ns(group);
}

int64_t command_drain_ns(const struct group *group) {
    const struct election_config *config = group->config.election;
    return max_i64(config->drain_ns, config->valid_for_ns) + config->ttl_ns;
}
