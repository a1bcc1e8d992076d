/* "check", "status" and "overview": one request, one reply. */
#include "publish/socket_check.h"

#include "base/build.h"
#include "publish/socket_attach.h"
#include "publish/verdict.h"

#include <inttypes.h>
#include <stdio.h>

size_t check_format(const struct client *client, const struct board_entry *entry,
                    const struct answer *answer, char *line, size_t size) {
    int length;
    if (answer->leader) {
        length = snprintf(line, size, "leader %" PRIu64 " %" PRId64 " %" PRId64 "\n", answer->token,
                          answer->valid_ns / NS_PER_MS, answer->deadline_ns);
    } else {
        const char *holder = board_holder(client->setup->board, entry, answer);
        length = snprintf(line, size, "follower %s\n", holder[0] == '\0' ? "-" : holder);
    }
    return length < 0 ? 0 : (size_t)length < size ? (size_t)length : size - 1;
}

static void request_check(struct client *client, struct board_entry *entry) {
    struct answer answer = attach_answer(client, entry);
    char line[CHECK_LINE_SIZE];
    size_t length = check_format(client, entry, &answer, line, sizeof line);
    client_count_ok(client);
    client_send(client, line, length);
}

static void request_status(struct client *client, struct board_entry *entry) {
    struct board *board = client->setup->board;
    struct answer answer = attach_answer(client, entry);
    struct json_writer json = {.length = 0};
    board_json(board, entry, &answer, &json);
    client_count_ok(client);
    client_send_json(client, &json);
}

/* A list of several gives no validity, or it would delay the handover of each. */
static void request_overview(struct client *client, const struct span words[WORDS_MAX],
                             size_t count) {
    struct board *board = client->setup->board;
    struct json_writer json = {.length = 0};
    struct board_entry *only = NULL;
    if (count > 1) {
        client_send_error(client, ERROR_BAD_REQUEST, "this request must be overview [ELECTION]");
        return;
    }
    if (count == 1 || board->count == 1) {
        only = client_find_election(client, words[0]);
        if (only == NULL) {
            return;
        }
    }
    json_append(&json, "{");
    json_put_text(&json, "store_url", board->store_url);
    json_put_text(&json, "version", build_version());
    json_put(&json, "elections", "[");
    for (size_t i = 0; i < (only != NULL ? 1 : board->count); i++) {
        struct answer answer =
            only != NULL ? attach_answer(client, only) : board_glance(&board->entries[i]);
        board_json(board, only != NULL ? only : &board->entries[i], &answer, &json);
    }
    json_append(&json, "]");
    board_put_locks(board, &json);
    verdict_put(board, only, &json);
    json_append(&json, "}");
    client_count_ok(client);
    client_send_json(client, &json);
}

const struct dialogue overview_dialogue = {
    .verb = "overview", .start_words = request_overview, .needs_no_election = true};
const struct dialogue check_dialogue = {.verb = "check", .start = request_check};
const struct dialogue status_dialogue = {.verb = "status", .start = request_status};
