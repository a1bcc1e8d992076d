#include "store/redis/locks_records/cell_script.h"

#include "base/memory.h"
#include "base/parse.h"
#include "store/redis/scripts.h"

#include <stdio.h>

constexpr int HEAD_ARGUMENTS = 5;
constexpr int CELL_ARGUMENTS = 3;
constexpr int CELL_MEMBERS = 3;
constexpr int CELL_FRAMING_BYTES = 48;

static_assert(REDIS_COMMON_MEMBERS + STORE_BATCH_MAX * CELL_MEMBERS <= REDIS_REPLY_ELEMENTS_MAX &&
                  STORE_BATCH_MAX * (NODE_CELL_MAX + STORE_RECORD_TEXT_MAX + CELL_FRAMING_BYTES) <=
                      REDIS_REPLY_BYTES_MAX,
              "the reader must accept the reply to the largest batch");
static_assert(RECORD_FOUND == 1 && RECORD_DAMAGED == 3, "the numbers in cells.lua");

const char *redis_cells_key(const struct store_setup *setup, size_t election,
                            char key[REDIS_NAME_SIZE]) {
    snprintf(key, REDIS_NAME_SIZE, "gavel:{%s/%s}:cells", setup->namespace_,
             setup->elections[election]);
    return key;
}

static const char *or_empty(const char *text) {
    return text != nullptr ? text : "";
}

static struct redis_command format_cells(const struct redis_shared *shared,
                                         const struct store_call *call, bool body) {
    const struct store_setup *setup = shared->setup;
    const struct node_batch *request = (const struct node_batch *)call->batch;
    const struct store_batch *batch = &request->batch;
    struct redis_names names;
    char key[REDIS_NAME_SIZE];
    bool fits = redis_names_init(&names, setup->namespace_, setup->elections[batch->election]);
    assert(fits && batch->count <= STORE_BATCH_MAX);
    const char *arguments[HEAD_ARGUMENTS + STORE_BATCH_MAX * CELL_ARGUMENTS] = {
        body ? "EVAL" : "EVALSHA", body ? redis_script_cells.body : redis_script_cells.sha1, "2",
        redis_cells_key(setup, batch->election, key), names.jobs};
    size_t count = HEAD_ARGUMENTS;
    for (size_t i = 0; i < batch->count; i++) {
        const struct node_cell *cell = &request->cells[i];
        arguments[count++] = batch->records[i].name;
        arguments[count++] = batch->records[i].replace ? or_empty(cell->expected) : "read";
        arguments[count++] = or_empty(cell->text);
    }
    return redis_command(count, arguments);
}

static char *copy_text(const redisReply *text) {
    return text->len > 0 ? memory_text_part(text->str, text->len) : nullptr;
}

static bool parse_cells(struct redis_shared *, const struct store_call *call, const redisReply *raw,
                        struct store_event *event) {
    struct node_batch *request = (struct node_batch *)call->batch;
    struct store_batch *batch = &request->batch;
    if (!redis_reply_parse(raw, OP_RECORDS, &event->reply) ||
        raw->elements != REDIS_COMMON_MEMBERS + batch->count * CELL_MEMBERS) {
        return false;
    }
    for (size_t i = 0; i < batch->count; i++) {
        redisReply *const *members = raw->element + REDIS_COMMON_MEMBERS + i * CELL_MEMBERS;
        uint64_t result = 0;
        if (!parse_whole(members[0]->str, members[0]->len, RECORD_DAMAGED, &result) ||
            result == RECORD_UNKNOWN || members[1]->len > NODE_CELL_MAX ||
            !store_record_text_is_valid(members[2]->str, members[2]->len)) {
            return false;
        }
        batch->records[i].result = (enum store_record_result)result;
        request->cells[i].found = copy_text(members[1]);
        request->cells[i].plain = copy_text(members[2]);
    }
    return true;
}

const struct redis_codec redis_cells_codec = {format_cells, parse_cells, nullptr};
