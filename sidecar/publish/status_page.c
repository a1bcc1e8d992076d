#include "publish/status_page.h"

#include "base/build.h"
#include "base/clock.h"
#include "publish/verdict.h"

/* Once the jobs take this many bytes, those of further elections are left out. */
#define JOBS_BYTES_MAX ((size_t)128 * 1024)

static void put_elections(struct json_writer *json, const struct board *board,
                          const struct board_entry *entries, size_t count) {
    json_put(json, "elections", "[");
    for (size_t i = 0; i < count; i++) {
        struct answer answer = board_glance(&entries[i]);
        answer.token = 0;
        board_json(board, &entries[i], &answer, json);
    }
    json_append(json, "]");
}

/* The jobs of each election, in the same order. */
static void put_schedules(struct json_writer *json, const struct board *board,
                          const struct board_entry *entries, size_t count) {
    json_put(json, "schedules", "[");
    size_t start = json->length;
    for (size_t i = 0; i < count && json->length - start < JOBS_BYTES_MAX; i++) {
        json_put(json, NULL, "");
        board_jobs_json(board, &entries[i], json);
    }
    json_append(json, "]");
}

void status_page_json(const struct board *board, const struct board_entry *only,
                      struct json_writer *json) {
    const struct board_entry *entries = only != NULL ? only : board->entries;
    size_t count = only != NULL ? 1 : board->count;
    struct instant now = clock_now();
    json_append(json, "{");
    json_put_time(json, "now", now.real_ns / NS_PER_MS);
    json_put_text(json, "version", build_version());
    json_put_text(json, "store_url", board->store_url);
    json_put_number(json, "election_count", (int64_t)board->count);
    put_elections(json, board, entries, count);
    put_schedules(json, board, entries, count);
    board_put_locks(board, json);
    verdict_put(board, only, json);
    json_append(json, "}");
}
