#include "process/permissions.h"

#include "base/json.h"

constexpr int64_t TIMEOUT_NS = 10 * NS_PER_S;

static void reply(struct client *client, bool usable, const char *detail) {
    struct json_writer json = {.text = nullptr};
    json_put(&json, nullptr, "{");
    json_put(&json, "usable", usable ? "true" : "false");
    json_put_text(&json, "detail", detail);
    json_append(&json, "}");
    client_send_json(client, &json);
}

static void on_tried(struct store_batch *trial, const struct store_event *event) {
    struct permissions *permissions = trial->context;
    const struct store_type *type = store_type_of(permissions->store);
    struct client *client = permissions->client;
    trial->done = nullptr;
    permissions->client = nullptr;
    if (client == nullptr) {
        return;
    }
    client_end(client);
    bool hidden = event->reply.server[0] == '\0' && !type->one_server;
    if (event->reply.outcome != OUTCOME_YES) {
        reply(client, false, event->text);
    } else if (trial->trial == TRIAL_LOCKS && hidden && !permissions->efficiency) {
        reply(client, false, "the store hides its identity, so locks need --mode efficiency");
    } else {
        reply(client, true, event->text);
    }
}

static void submit(struct permissions *permissions, struct client *client, enum store_trial trial) {
    permissions->client = client;
    permissions->record = (struct store_record){.name = "trial"};
    permissions->trial = (struct store_batch){.election = client_election(client),
                                              .use = BATCH_RARE,
                                              .trial = trial,
                                              .timeout_ns = TIMEOUT_NS,
                                              .records = &permissions->record,
                                              .count = 1,
                                              .done = on_tried,
                                              .context = permissions};
    store_submit_batch(permissions->store, &permissions->trial);
}

static void start(struct client *client, const struct span words[WORDS_MAX], size_t count) {
    struct permissions *permissions = client->context;
    enum store_trial trial = span_is(words[0], "elections") ? TRIAL_ELECTION
                             : span_is(words[0], "jobs")    ? TRIAL_RECORDS
                             : span_is(words[0], "locks")   ? TRIAL_LOCKS
                                                            : TRIAL_NONE;
    if (trial == TRIAL_NONE || count > 2) {
        client_send_error(client, ERROR_BAD_REQUEST,
                          "a request must be rights elections|jobs|locks [ELECTION]");
        return;
    }
    struct board_entry *entry = client_find_election(client, words[1]);
    if (entry == nullptr) {
        return;
    }
    if (permissions->trial.done != nullptr) {
        client_send_error(client, ERROR_TOO_MANY, "another test of the rights is in flight");
    } else {
        client_begin(client, entry);
        submit(permissions, client, trial);
    }
}

static void on_gone(struct client *client) {
    ((struct permissions *)client->context)->client = nullptr;
}

const struct socket_handler permissions_handler = {
    .verb = "rights", .start_words = start, .gone = on_gone};
