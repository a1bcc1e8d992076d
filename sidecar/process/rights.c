#include "process/rights.h"

#include "base/json.h"

constexpr int64_t TIMEOUT_NS = 10 * NS_PER_S;

static void reply(struct client *client, bool usable, const char *detail) {
    struct json_writer json = {.text = nullptr};
    json_put(&json, nullptr, "{");
    json_put(&json, "usable", usable ? "true" : "false");
    json_put_text(&json, "detail", detail);
    json_append(&json, "}");
    client_count_ok(client);
    client_send_json(client, &json);
}

static void on_tried(struct store_batch *trial, const struct store_event *event) {
    struct rights *rights = trial->context;
    const struct store_type *type = store_type_of(rights->store);
    struct client *client = rights->client;
    trial->done = nullptr;
    rights->client = nullptr;
    if (client == nullptr) {
        return;
    }
    client_end(client);
    bool hidden = event->reply.server[0] == '\0' && !type->one_server;
    if (event->reply.outcome != OUTCOME_YES) {
        reply(client, false, event->text);
    } else if (trial->trial == TRIAL_LOCKS && hidden && !rights->efficiency) {
        reply(client, false, "the store hides its identity, so locks need --mode efficiency");
    } else {
        reply(client, true, event->text);
    }
}

static void submit(struct rights *rights, struct client *client, enum store_trial trial) {
    rights->client = client;
    rights->record = (struct store_record){.name = "trial"};
    rights->trial = (struct store_batch){.election = client_election(client),
                                         .use = BATCH_RARE,
                                         .trial = trial,
                                         .timeout_ns = TIMEOUT_NS,
                                         .records = &rights->record,
                                         .count = 1,
                                         .done = on_tried,
                                         .context = rights};
    store_submit_batch(rights->store, &rights->trial);
}

static void start(struct client *client, const struct span words[WORDS_MAX], size_t count) {
    struct rights *rights = client->context;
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
    if (rights->trial.done != nullptr) {
        client_send_error(client, ERROR_TOO_MANY, "another test of the rights is in flight");
    } else {
        client_begin(client, entry);
        submit(rights, client, trial);
    }
}

static void on_gone(struct client *client) {
    ((struct rights *)client->context)->client = nullptr;
}

const struct socket_handler rights_handler = {
    .verb = "rights", .start_words = start, .gone = on_gone};
