#include "store/redis/locks_records/lock_script.h"

#include "base/hash.h"
#include "base/memory.h"
#include "base/parse.h"
#include "base/text.h"
#include "store/lock_text.h"
#include "store/redis/scripts.h"

#include <endian.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int HEAD_ARGUMENTS = 13; /* votes.lua has one more key */
constexpr int NUMBER_SIZE = 24;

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
    snprintf(key, REDIS_NAME_SIZE, "gavel:{%s}:locks", namespace_);
    return key;
}

const char *redis_votes_key(const char *namespace_, char key[REDIS_NAME_SIZE]) {
    snprintf(key, REDIS_NAME_SIZE, "gavel:{%s}:votes", namespace_);
    return key;
}

/* --- Calls ------------------------------------------------------------------------------------ */

struct head {
    char key[REDIS_NAME_SIZE];
    char flags[sizeof "lcosxer"];
    char epoch[sizeof "l:" + LOCK_NAME_MAX];
    char session[LOCK_ID_DIGITS + 1];
    char numbers[4][NUMBER_SIZE];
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
    } else if (step->only != nullptr) {
        snprintf(head->epoch, sizeof head->epoch, "l:%s", step->only);
    }
    if (step->session != 0) {
        lock_id_format(step->session, head->session);
    }
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        snprintf(head->numbers[i], NUMBER_SIZE, "%" PRIu64, numbers[i]);
    }
}

/* Returns the removals and suspects on the heap, or NULL if there are none. */
static char *format_others(const struct lock_step *step) {
    size_t count = step->removal_count + step->suspect_count;
    if (count == 0) {
        return nullptr;
    }
    size_t size = count * (LOCK_ID_DIGITS + NUMBER_SIZE + sizeof ": ");
    char *text = memory_grow(nullptr, size, 1);
    size_t used = 0;
    for (size_t i = 0; i < step->removal_count; i++) {
        used += (size_t)snprintf(text + used, size - used, "%016" PRIx64 ":%" PRIu64 " ",
                                 step->removals[i].session, step->removals[i].beat);
    }
    for (size_t i = 0; i < step->suspect_count; i++) {
        used += (size_t)snprintf(text + used, size - used, "?%016" PRIx64 " ", step->suspects[i]);
    }
    return text;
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
    if (change->ticket != 0) {
        snprintf(at, NUMBER_SIZE, "@%" PRIu64, change->ticket);
    }
}

/* `arguments` has the script and its keys, which are `count`, and room for the rest. */
static struct redis_command finish_command(const char **arguments, size_t count,
                                           const struct lock_step *step, const struct head *head,
                                           const char *caller) {
    assert(step->removal_count <= LOCK_REMOVALS_MAX);
    struct wish *wishes = memory_grow(nullptr, step->change_count, sizeof *wishes);
    arguments[count++] = head->flags;
    arguments[count++] = head->epoch;
    arguments[count++] = head->session;
    for (size_t i = 0; i < sizeof head->numbers / sizeof head->numbers[0]; i++) {
        arguments[count++] = head->numbers[i];
    }
    arguments[count++] = caller;
    char *others = format_others(step);
    arguments[count++] = others != nullptr ? others : "";
    for (size_t i = 0; i < step->change_count; i++) {
        format_wish(&wishes[i], &step->changes[i]);
        arguments[count++] = wishes[i].field;
        arguments[count++] = wishes[i].text;
    }
    struct redis_command command = redis_command(count, arguments);
    free(others);
    free(wishes);
    return command;
}

static struct redis_command format_locks(const struct redis_shared *shared,
                                         const struct store_call *call, bool body) {
    const struct lock_step *step = call->step;
    assert(step->change_count <= LOCK_CHANGES_MAX);
    struct head head = {.flags = ""};
    format_head(&head, step);
    const char *arguments[HEAD_ARGUMENTS + 2 * LOCK_CHANGES_MAX];
    size_t count = 0;
    arguments[count++] = body ? "EVAL" : "EVALSHA";
    arguments[count++] = body ? redis_script_locks.body : redis_script_locks.sha1;
    arguments[count++] = "1";
    arguments[count++] = redis_locks_key(shared->setup->namespace_, head.key);
    return finish_command(arguments, count, step, &head,
                          step->confirmed == 0 ? shared->setup->identity : "");
}

/* Each beat stores the node list, so its names are shortened to digests. */
static void format_caller(char *text, size_t size, unsigned first_slot, const char *node_list,
                          const char *identity) {
    size_t used = (size_t)snprintf(text, size, "%u ", first_slot);
    for (struct span names = span_of(node_list); names.length > 0;) {
        struct span name = span_cut(&names, ',');
        uint32_t digest = htobe32(fnv32(FNV32_START, name.text, name.length));
        assert(used + 2 * sizeof digest < size);
        format_hex((const unsigned char *)&digest, sizeof digest, text + used);
        used += 2 * sizeof digest;
    }
    snprintf(text + used, size - used, " %s", identity);
}

static struct redis_command format_votes(const struct redis_shared *shared,
                                         const struct store_call *call, bool body) {
    const struct node_step *request = (const struct node_step *)call->step;
    const struct lock_step *step = &request->step;
    struct head head = {.flags = ""};
    char key[REDIS_NAME_SIZE];
    char caller[REDIS_NAME_SIZE + IDENTITY_MAX];
    format_head(&head, step);
    if (request->restores) {
        text_append(head.flags, sizeof head.flags, "r");
    }
    format_caller(caller, sizeof caller, request->first_slot, shared->node_list,
                  shared->setup->identity);
    const char **arguments = (const char **)memory_grow(
        nullptr, HEAD_ARGUMENTS + 1 + 2 * step->change_count, sizeof *arguments);
    size_t count = 0;
    arguments[count++] = body ? "EVAL" : "EVALSHA";
    arguments[count++] = body ? redis_script_votes.body : redis_script_votes.sha1;
    arguments[count++] = "2";
    arguments[count++] = redis_votes_key(shared->setup->namespace_, key);
    arguments[count++] = redis_locks_key(shared->setup->namespace_, head.key);
    struct redis_command command = finish_command(arguments, count, step, &head, caller);
    free((void *)arguments);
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

static bool parse_head(const redisReply *raw, struct lock_step *step, struct store_reply *reply) {
    step->result = (struct lock_step_result){.verdict = LOCK_STEP_DONE};
    if (!redis_reply_parse(raw, OP_RECORDS, reply) || raw->elements != MEMBER_COUNT ||
        !parse_verdict(raw, step)) {
        return false;
    }
    step->result.token = reply->token;
    return true;
}

static bool parse_locks(struct redis_shared *shared, const struct store_call *call,
                        const redisReply *raw, struct store_event *event) {
    struct lock_step *step = call->step;
    if (!parse_head(raw, step, &event->reply)) {
        return false;
    }
    struct span results = part_of(raw, MEMBER_RESULTS);
    for (size_t i = 0; step->result.verdict == LOCK_STEP_DONE && i < step->change_count; i++) {
        if (!parse_result(span_cut(&results, '\n'), &step->changes[i])) {
            return false;
        }
    }
    if (!step->listing && (!step->survey || step->result.verdict == LOCK_STEP_EPOCH)) {
        return true;
    }
    struct lock_table *table = &shared->tables[step->listing];
    lock_table_finish(table);
    table->partial = span_is(part_of(raw, MEMBER_VERDICT), "partial");
    step->result.table = table;
    lock_entries_parse(table, part_of(raw, MEMBER_LOCKS));
    return lock_sessions_parse(table, part_of(raw, MEMBER_SESSIONS));
}

static bool parse_claim(struct span word, struct lock_entry *entry) {
    struct lock_user user = {.slot = LOCK_WAITER};
    struct span claim = span_cut(&word, '/');
    uint64_t slots = 0;
    uint64_t number = 0;
    if (!parse_whole(word.text, word.length, LOCK_SLOTS_MAX, &slots) || slots == 0) {
        return false;
    }
    bool waits = span_has(claim, '@');
    if (!span_cut_whole(&claim, waits ? '@' : ':', waits ? UINT64_MAX : slots - 1, &number)) {
        return false;
    }
    struct span id = span_cut(&claim, ':');
    uint64_t since_ms = 0;
    if (!lock_id_parse(id.text, id.length, &user.session) ||
        (!waits && !parse_whole(claim.text, claim.length, TOKEN_MAX, &since_ms))) {
        return false;
    }
    if (!waits) {
        user.slot = (int)number;
        user.since_ms = (int64_t)since_ms;
    }
    if (entry->user_count == 0) {
        entry->slots = (unsigned)slots;
    }
    lock_entry_add_user(entry, user);
    return true;
}

static void parse_claims(struct lock_table *table, struct span lines) {
    while (lines.length > 0) {
        struct span name = span_cut(&lines, '\n');
        struct span words = span_cut(&lines, '\n');
        if (!lock_name_is_valid(name.text, name.length)) {
            continue;
        }
        char *copy = memory_text_part(name.text, name.length);
        struct lock_entry *entry = lock_table_add_entry(table, copy);
        free(copy);
        while (words.length > 0) {
            entry->damaged |= !parse_claim(span_cut(&words, ' '), entry);
        }
    }
}

static bool parse_votes(struct redis_shared *, const struct store_call *call, const redisReply *raw,
                        struct store_event *event) {
    struct node_step *request = (struct node_step *)call->step;
    struct lock_step *step = &request->step;
    if (!parse_head(raw, step, &event->reply)) {
        return false;
    }
    struct span results = part_of(raw, MEMBER_RESULTS);
    for (size_t i = 0; step->result.verdict == LOCK_STEP_DONE && i < step->change_count; i++) {
        struct lock_change *change = &step->changes[i];
        change->held = change->keep;
        if (change->take > 0 && !parse_result(span_cut(&results, '\n'), change)) {
            return false;
        }
    }
    if (step->listing) {
        request->table.partial = span_is(part_of(raw, MEMBER_VERDICT), "partial");
        parse_claims(&request->table, part_of(raw, MEMBER_LOCKS));
    } else {
        request->has_strangers = span_is(part_of(raw, MEMBER_LOCKS), "strangers");
    }
    return lock_sessions_parse(&request->table, part_of(raw, MEMBER_SESSIONS));
}

static bool has_session(const struct store_call *call) {
    return call->step->session != 0;
}

const struct redis_codec redis_locks_codec = {format_locks, parse_locks, has_session};
const struct redis_codec redis_votes_codec = {format_votes, parse_votes, nullptr};

bool redis_locks_read_turn(const redisReply *text, uint64_t *session, const char **name) {
    struct span rest = {text->str, text->len};
    struct span id = span_cut(&rest, ' ');
    *name = rest.text;
    return lock_id_parse(id.text, id.length, session) && lock_name_is_valid(rest.text, rest.length);
}
