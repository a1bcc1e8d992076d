#include "members/admin/socket.h"

#include "base/parse.h"
#include "config/names.h"
#include "members/members.h"
#include "publish/socket_handler.h"

#include <stdio.h>
#include <string.h>

constexpr uint64_t PAUSE_MAX_MS = 10000 * UINT64_C(3600000);

/* The parsers return false after sending an error. */

static bool check_count(struct client *client, size_t count, size_t min, size_t max,
                        const char *usage) {
    if (count < min || count > max) {
        client_refuse(client, ERROR_BAD_REQUEST, usage);
    }
    return count >= min && count <= max;
}

/* No name stands for all elections, and gives a NULL entry. */
static bool parse_election(struct client *client, struct span name, struct board_entry **entry) {
    *entry = name.length > 0 ? client_find_election(client, name) : nullptr;
    return name.length == 0 || *entry != nullptr;
}

static bool parse_identity(struct client *client, struct span word,
                           struct command_request *request) {
    if (span_is(word, "\"\"")) {
        const char *own = client->setup->board->identity;
        word = span_of(own);
    }
    snprintf(request->identity, sizeof request->identity, "%.*s", (int)word.length, word.text);
    if (strlen(request->identity) == word.length && name_is_identity(request->identity)) {
        return true;
    }
    client_send_error(client, "unknown-member",
                      "that is not a valid identity; gavelctl members lists the replicas");
    return false;
}

/* The connection's state is the entry that the command is about. */
static void begin(struct client *client, struct board_entry *entry,
                  struct command_request *request) {
    struct board *board = client->setup->board;
    if (client_reject_in_drain(client)) {
        return;
    }
    request->caller = client->id;
    request->election = entry != nullptr ? (size_t)(entry - board->entries) : ALL_ELECTIONS;
    *(struct board_entry **)client_begin(client, &board->entries[0]) = entry;
    members_command(client->context, request);
}

static void on_gone(struct client *client) {
    members_cancel(client->context, client->id);
}

static void on_drain(struct client *client) {
    on_gone(client);
    client_end(client);
    (void)client_reject_in_drain(client);
}

static void send_listing(struct client *client, const struct board_entry *entry, bool history) {
    struct json_writer json = {.length = 0};
    (history ? members_history_json : members_json)(client->context, entry, &json);
    client_send_json(client, &json);
}

static void start_members(struct client *client, const struct span words[WORDS_MAX], size_t count) {
    struct board_entry *entry;
    if (check_count(client, count, 0, 1, "this request must be members [ELECTION]") &&
        parse_election(client, words[0], &entry)) {
        members_watch(client->context);
        send_listing(client, entry, false);
    }
}

static void start_read(struct client *client, const struct span words[WORDS_MAX], size_t count) {
    struct board_entry *entry;
    if (check_count(client, count, 0, 1, "this request must be VERB [ELECTION]") &&
        parse_election(client, words[0], &entry)) {
        begin(client, entry, &(struct command_request){.kind = COMMAND_READ});
    }
}

static void start_transfer(struct client *client, const struct span words[WORDS_MAX],
                           size_t count) {
    struct command_request request = {.kind = COMMAND_TRANSFER};
    if (!check_count(client, count, 1, 2, "this request must be transfer IDENTITY [ELECTION]")) {
        return;
    }
    struct board_entry *entry = client_find_election(client, words[1]);
    if (entry != nullptr && parse_identity(client, words[0], &request)) {
        begin(client, entry, &request);
    }
}

static void start_pause(struct client *client, const struct span words[WORDS_MAX], size_t count) {
    static const char usage[] =
        "this request must be pause IDENTITY MS 0|1 [ELECTION], with MS of 10000 hours at most";
    struct command_request request = {.kind = COMMAND_PAUSE, .force = span_is(words[2], "1")};
    struct board_entry *entry;
    uint64_t for_ms = 0;
    bool valid = parse_whole(words[1].text, words[1].length, PAUSE_MAX_MS, &for_ms) &&
                 (request.force || span_is(words[2], "0"));
    request.for_ms = (int64_t)for_ms;
    if (check_count(client, valid ? count : 0, 3, 4, usage) &&
        parse_election(client, words[3], &entry) && parse_identity(client, words[0], &request)) {
        begin(client, entry, &request);
    }
}

static void start_resume(struct client *client, const struct span words[WORDS_MAX], size_t count) {
    struct command_request request = {.kind = COMMAND_RESUME};
    struct board_entry *entry;
    if (check_count(client, count, 1, 2, "this request must be resume IDENTITY [ELECTION]") &&
        parse_election(client, words[1], &entry) && parse_identity(client, words[0], &request)) {
        begin(client, entry, &request);
    }
}

static void start_leave(struct client *client, const struct span words[WORDS_MAX], size_t count) {
    struct command_request request = {.kind = COMMAND_LEAVE,
                                      .no_wait = span_is(words[0], "nowait")};
    if (count > 1 || (count == 1 && !request.no_wait)) {
        client_refuse(client, ERROR_BAD_REQUEST, "this request must be leave [nowait]");
        return;
    }
    if (client->setup->board->count == 0) { /* a preStop hook must not fail */
        client_count_ok(client);
        client_send(client, "ok\n", strlen("ok\n"));
    } else {
        begin(client, nullptr, &request);
    }
}

#define COMMAND_HANDLER(verb_, start_, ...)                                                        \
    {.verb = (verb_),                                                                              \
     .start_words = (start_),                                                                      \
     .state_size = sizeof(struct board_entry *),                                                   \
     .drain = on_drain,                                                                            \
     .gone = on_gone,                                                                              \
     __VA_ARGS__}

const struct socket_handler members_handler = {.verb = "members", .start_words = start_members};
const struct socket_handler read_members_handler = COMMAND_HANDLER("read-members", start_read);
const struct socket_handler history_handler = COMMAND_HANDLER("history", start_read);
const struct socket_handler transfer_handler = COMMAND_HANDLER("transfer", start_transfer);
const struct socket_handler pause_handler = COMMAND_HANDLER("pause", start_pause);
const struct socket_handler resume_handler = COMMAND_HANDLER("resume", start_resume);
const struct socket_handler leave_handler =
    COMMAND_HANDLER("leave", start_leave, .needs_no_election = true);

void members_socket_reply(struct socket_server *server, uint64_t caller,
                          const struct admin_reply *reply) {
    struct client *client = socket_find_client(server, caller);
    bool last = reply->kind != ADMIN_WAIT;
    if (client == nullptr || client->handler == nullptr || (!last && !client_can_send(client))) {
        return;
    }
    const struct socket_handler *handler = client->handler;
    char line[REPLY_TEXT_SIZE + 1] = "ok"; /* with room for the newline */
    if (last) {
        client_end(client);
    }
    if (reply->kind == ADMIN_WAIT) {
        snprintf(line, REPLY_TEXT_SIZE, "wait %s", reply->text);
    } else if (reply->kind == ADMIN_ERROR) {
        snprintf(line, REPLY_TEXT_SIZE, "error %s %s", reply->code, reply->text);
    } else if (handler == &read_members_handler || handler == &history_handler) {
        send_listing(client, *(struct board_entry **)client->state, handler == &history_handler);
        return;
    } else {
        client_count_ok(client);
    }
    size_t length = strlen(line);
    line[length] = '\n';
    client_send(client, line, length + 1);
}
