/* Replies to gavel's Redis scripts. The first byte selects the script and how the rest is split
 * into packets. Only a reply of the exact format may be accepted, with values within the bounds
 * that the election relies on. */
#include "base/text.h"
#include "store/redis/connection/protocol.h"
#include "store/redis/locks_records/cell_script.h"
#include "store/redis/locks_records/lock_script.h"
#include "store/redis/locks_records/records.h"
#include "store/redis/requests.h"
#include "store/redlock/jobs/acceptor.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void check_answer(const redisReply *answer, enum store_op type) {
    static const struct store_reply nothing;
    struct store_reply reply;
    if (!redis_reply_parse(answer, type, &reply)) {
        require(memcmp(&reply, &nothing, sizeof reply) == 0);
        return;
    }
    require(answer->type == REDIS_REPLY_ARRAY);
    require(reply.outcome == OUTCOME_YES || reply.outcome == OUTCOME_NO);
    require(reply.outcome == OUTCOME_NO || (reply.token > 0 && !reply.held));
    require(reply.outcome == OUTCOME_YES || reply.prior == PRIOR_NONE);
    require(reply.token <= TOKEN_MAX);
    require(reply.longest_ttl_ns >= 0 && reply.longest_ttl_ns <= 3600 * NS_PER_S);
    require(reply.server_now_us >= 0 && reply.prior_end_us >= 0);
    require(memchr(reply.server, '\0', sizeof reply.server) != nullptr);
    require(memchr(reply.holder, '\0', sizeof reply.holder) != nullptr);
    for (const char *at = reply.holder; *at != '\0'; at++) {
        require(*at > ' ' && *at <= '~' && *at != '"');
    }
}

static const char *const elections[] = {"e"};
static const struct store_setup setup = {.namespace_ = "n", .elections = elections};

static void check_batch(const redisReply *answer) {
    struct store_record records[] = {{.name = "read"}, {.name = "replaced", .replace = true}};
    struct store_batch batch = {.records = records, .count = 2};
    struct redis_shared shared = {.setup = &setup};
    struct store_event event;
    if (!redis_records_codec.parse(&shared, &(struct store_call){.batch = &batch}, answer,
                                   &event)) {
        return;
    }
    require(event.reply.outcome == OUTCOME_YES && records[0].result != RECORD_WRITTEN);
    char *texts = redis_batch_keep_texts(&batch);
    for (size_t i = 0; i < batch.count; i++) {
        const char *found = records[i].found;
        require(records[i].result != RECORD_UNKNOWN);
        require(found == nullptr || (records[i].result == RECORD_FOUND &&
                                     store_record_text_is_valid(found, strlen(found))));
    }
    free(texts);
}

/* As the reply to a step with a survey, and to a listing. */
static void check_locks(const redisReply *answer) {
    struct lock_change changes[] = {{.slots = 1}, {.slots = 3}};
    struct lock_step steps[] = {{.survey = true, .changes = changes, .change_count = 2},
                                {.listing = true}};
    struct redis_shared shared = {.setup = &setup};
    struct store_event event;
    for (struct lock_step *step = steps; step < steps + 2; step++) {
        if (!redis_locks_codec.parse(&shared, &(struct store_call){.step = step}, answer, &event)) {
            continue;
        }
        require(event.reply.outcome == OUTCOME_YES && step->result.token <= TOKEN_MAX);
        require(step->listing || step->result.epoch != 0);
        require(step->result.table != nullptr || step->result.verdict == LOCK_STEP_EPOCH);
        require(changes[1].result <= LOCK_DAMAGED && changes[1].other_slots <= LOCK_SLOTS_MAX);
        const struct lock_table *table = &shared.tables[step->listing];
        require(table->session_count <= LOCK_SESSIONS_MAX);
        LIST_EACH (session, &table->sessions, struct lock_session, link) {
            require(session->id != 0 && session->lease_ms <= LOCK_LEASE_MAX_MS);
        }
        LIST_EACH (entry, &table->entries, struct lock_entry, link) {
            require(lock_name_is_valid(entry->name, strlen(entry->name)));
        }
    }
    lock_table_finish(&shared.tables[0]);
    lock_table_finish(&shared.tables[1]);
}

/* The same on a node of Redlock, and as the reply to a read of one cell. */
static void check_node_work(const redisReply *answer) {
    struct lock_change changes[] = {{.slots = 1}, {.slots = 3, .take = 1}};
    struct node_step steps[] = {{.step = {.changes = changes, .change_count = 2}},
                                {.step.listing = true}};
    struct redis_shared shared = {.setup = &setup};
    struct store_event event;
    for (struct node_step *step = steps; step < steps + 2; step++) {
        if (redis_votes_codec.parse(&shared, &(struct store_call){.step = &step->step}, answer,
                                    &event)) {
            require(step->step.listing || step->step.result.epoch != 0);
            require(changes[0].held == 0 && step->table.session_count <= LOCK_SESSIONS_MAX);
        }
        lock_table_finish(&step->table);
    }
    struct store_record record = {.name = "read"};
    struct node_cell texts = {.found = nullptr};
    struct node_batch batch = {.batch = {.records = &record, .count = 1}, .cells = &texts};
    struct acceptor cell;
    if (redis_cells_codec.parse(&shared, &(struct store_call){.batch = &batch.batch}, answer,
                                &event) &&
        texts.found != nullptr && acceptor_parse(texts.found, &cell)) {
        char *again = acceptor_format(&cell);
        require(strcmp(again, texts.found) == 0);
        free(again);
    }
    free(texts.found);
    free(texts.plain);
}

static void check_error(const redisReply *reply) {
    char text[200];
    redis_failure_of(reply->str);
    text_copy_printable(text, sizeof text, reply->str, reply->len);
    for (const char *at = text; *at != '\0'; at++) {
        require(*at >= ' ' && *at <= '~');
    }
}

/* Returns false if gavel would close the connection. */
static bool read_replies(struct redis_reader *reader, enum store_op type) {
    redisReply *reply = nullptr;
    enum redis_reader_result result = REDIS_READER_NONE;
    while ((result = redis_reader_next(reader, &reply)) == REDIS_READER_REPLY) {
        if (reply->type == REDIS_REPLY_ERROR) {
            check_error(reply);
        } else if (type == OP_RECORDS) {
            check_batch(reply);
            check_locks(reply);
            check_node_work(reply);
        } else {
            check_answer(reply, type);
        }
        freeReplyObject(reply);
    }
    require(result == REDIS_READER_NONE || reader->problem != nullptr);
    return result == REDIS_READER_NONE;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static const enum store_op types[] = {OP_ACQUIRE, OP_RENEW, OP_RELEASE, OP_RECORDS, OP_RECORDS};
    struct redis_reader reader;
    if (size == 0) {
        return 0;
    }
    enum store_op type = types[data[0] % 5];
    size_t piece = data[0] / 5 % 3 == 0 ? size : data[0] / 15 + 1U;
    redis_reader_init(&reader);
    for (size_t at = 1; at < size; at += piece) {
        size_t left = size - at;
        redis_reader_feed(&reader, (const char *)data + at, left < piece ? left : piece);
        if (!read_replies(&reader, type)) {
            break;
        }
    }
    redis_reader_finish(&reader);
    return 0;
}
