#include "store/redis/lock_script.h"

#include "base/memory.h"
#include "base/parse.h"
#include "store/lock_text.h"
#include "store/redis/scripts.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define HEAD_ARGUMENTS 13
#define NUMBER_SIZE 24

enum {
    MEMBER_VERDICT = REDIS_COMMON_MEMBERS,
    MEMBER_EPOCH,
    MEMBER_OPEN,
    MEMBER_RESULTS,
    MEMBER_SESSIONS,
    MEMBER_LOCKS,
    MEMBER_COUNT,
};

const char *redis_locks_key(const char *namespace_, char key[REDIS_NAME_SIZE]) {
    (void)snprintf(key, REDIS_NAME_SIZE, "gavel:{%s}:locks", namespace_);
    return key;
}

/* --- Calls ------------------------------------------------------------------------------------ */

struct head {
    char key[REDIS_NAME_SIZE];
    char flags[8];
    char epoch[sizeof "l:" + LOCK_NAME_MAX];
    char session[LOCK_ID_DIGITS + 1];
    char numbers[4][NUMBER_SIZE];
    char others[LOCK_REMOVALS_MAX * (LOCK_ID_DIGITS + NUMBER_SIZE) +
                LOCK_SUSPECTS_MAX * (LOCK_ID_DIGITS + 2)];
};

struct wish {
    char field[sizeof "l:" + LOCK_NAME_MAX];
    char text[3 * NUMBER_SIZE + LOCK_SLOTS_MAX];
};

static void format_head(struct head *head, const struct lock_step *step) {
    const bool flags[] = {step->listing, step->close, step->open,
                          step->survey,  step->leave, step->even_if_closed};
    const uint64_t numbers[] = {step->attempt, step->confirmed, (uint64_t)step->lease_ms,
                                step->seen_token};
    for (size_t i = 0, count = 0; i < sizeof flags / sizeof flags[0]; i++) {
        if (flags[i]) {
            head->flags[count++] = "lcosxe"[i];
        }
    }
    if (!step->listing) {
        lock_id_format(step->epoch, head->epoch);
    } else if (step->only != NULL) {
        (void)snprintf(head->epoch, sizeof head->epoch, "l:%s", step->only);
    }
    if (step->session != 0) {
        lock_id_format(step->session, head->session);
    }
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        (void)snprintf(head->numbers[i], NUMBER_SIZE, "%" PRIu64, numbers[i]);
    }
    size_t used = 0;
    for (size_t i = 0; i < step->removal_count; i++) {
        used += (size_t)snprintf(head->others + used, sizeof head->others - used,
                                 "%016" PRIx64 ":%" PRIu64 " ", step->removals[i].session,
                                 step->removals[i].beat);
    }
    for (size_t i = 0; i < step->suspect_count; i++) {
        used += (size_t)snprintf(head->others + used, sizeof head->others - used,
                                 "?%016" PRIx64 " ", step->suspects[i]);
    }
}

/* With snprintf(), the wishes were a fifth of the sidecar's work. */
static char *put_count(char *at, unsigned count) {
    assert(count < 100);
    if (count >= 10) {
        *at++ = (char)('0' + count / 10);
    }
    *at++ = (char)('0' + count % 10);
    *at++ = ' ';
    return at;
}

static void format_wish(struct wish *wish, const struct lock_change *change) {
    size_t length = strlen(change->name);
    assert(length <= LOCK_NAME_MAX);
    memcpy(stpcpy(wish->field, "l:"), change->name, length + 1);
    char *at = put_count(wish->text, change->slots);
    at = put_count(at, change->take);
    at = put_count(at, change->wait);
    for (uint64_t keep = change->keep; keep != 0; keep >>= 1) {
        *at++ = (keep & 1) != 0 ? '1' : '0';
    }
    *at = '\0';
}

struct redis_command redis_locks_command(const struct store_setup *setup,
                                         const struct lock_step *step, bool body) {
    assert(step->change_count <= LOCK_CHANGES_MAX && step->removal_count <= LOCK_REMOVALS_MAX);
    struct head head = {.flags = ""};
    struct wish *wishes = memory_grow(NULL, step->change_count, sizeof *wishes);
    format_head(&head, step);
    const char *arguments[HEAD_ARGUMENTS + 2 * LOCK_CHANGES_MAX];
    const char *const first[HEAD_ARGUMENTS] = {body ? "EVAL" : "EVALSHA",
                                               body ? redis_script_locks.body
                                                    : redis_script_locks.sha1,
                                               "1",
                                               redis_locks_key(setup->namespace_, head.key),
                                               head.flags,
                                               head.epoch,
                                               head.session,
                                               head.numbers[0],
                                               head.numbers[1],
                                               head.numbers[2],
                                               head.numbers[3],
                                               step->confirmed == 0 ? setup->identity : "",
                                               head.others};
    size_t count = HEAD_ARGUMENTS;
    memcpy((void *)arguments, (const void *)first, sizeof first);
    for (size_t i = 0; i < step->change_count; i++) {
        format_wish(&wishes[i], &step->changes[i]);
        arguments[count++] = wishes[i].field;
        arguments[count++] = wishes[i].text;
    }
    struct redis_command command = redis_command(count, arguments);
    free(wishes);
    return command;
}

/* --- Replies ---------------------------------------------------------------------------------- */

static struct span part_of(const redisReply *raw, size_t member) {
    return (struct span){raw->element[member]->str, raw->element[member]->len};
}

static bool parse_result(struct span line, struct lock_change *change) {
    uint64_t result = 0;
    uint64_t slots = 0;
    uint64_t ahead = 0;
    if (!span_cut_whole(&line, ' ', LOCK_DAMAGED, &result) ||
        !span_cut_whole(&line, ' ', LOCK_SLOTS_MAX, &slots)) {
        return false;
    }
    struct span held = span_cut(&line, ' ');
    if (held.length > slots ||
        (line.length > 0 && !parse_whole(line.text, line.length, UINT_MAX, &ahead))) {
        return false;
    }
    change->ahead = (unsigned)ahead;
    change->result = (enum lock_result)result;
    change->other_slots = (unsigned)slots;
    change->held = 0;
    for (size_t i = 0; i < held.length; i++) {
        change->held |= (uint64_t)(held.text[i] == '1') << i;
    }
    return true;
}

static bool parse_verdict(const redisReply *raw, struct lock_step *step) {
    static const char *const names[] = {[LOCK_STEP_DONE] = "done",
                                        [LOCK_STEP_EPOCH] = "epoch",
                                        [LOCK_STEP_GONE] = "gone",
                                        [LOCK_STEP_STALE] = "stale",
                                        [LOCK_STEP_FULL] = "full"};
    struct span epoch = part_of(raw, MEMBER_EPOCH);
    step->result.open = span_is(part_of(raw, MEMBER_OPEN), "1");
    if (!lock_id_parse(epoch.text, epoch.length, &step->result.epoch) && !step->listing) {
        return false;
    }
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (span_is(part_of(raw, MEMBER_VERDICT), names[i])) {
            step->result.verdict = (enum lock_verdict)i;
            return true;
        }
    }
    return step->listing;
}

bool redis_locks_parse(const redisReply *raw, struct lock_step *step, struct lock_table *table,
                       struct store_reply *reply) {
    step->result = (struct lock_step_result){.verdict = LOCK_STEP_DONE};
    if (!redis_reply_parse(raw, OP_RECORDS, reply) || raw->elements != MEMBER_COUNT ||
        !parse_verdict(raw, step)) {
        return false;
    }
    step->result.token = reply->token;
    struct span results = part_of(raw, MEMBER_RESULTS);
    for (size_t i = 0; step->result.verdict == LOCK_STEP_DONE && i < step->change_count; i++) {
        if (!parse_result(span_cut(&results, '\n'), &step->changes[i])) {
            return false;
        }
    }
    if (!step->listing && (!step->survey || step->result.verdict == LOCK_STEP_EPOCH)) {
        return true;
    }
    lock_table_finish(table);
    table->partial = span_is(part_of(raw, MEMBER_VERDICT), "partial");
    step->result.table = table;
    lock_entries_parse(table, part_of(raw, MEMBER_LOCKS));
    return lock_sessions_parse(table, part_of(raw, MEMBER_SESSIONS));
}

bool redis_locks_read_turn(const redisReply *text, uint64_t *session, const char **name) {
    struct span rest = {text->str, text->len};
    struct span id = span_cut(&rest, ' ');
    *name = rest.text;
    return lock_id_parse(id.text, id.length, session) && lock_name_is_valid(rest.text, rest.length);
}
