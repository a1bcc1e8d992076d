#include "locks/listing_socket.h"

#include <string.h>

struct asker {
    struct lock_reader reader; /* the first member */
    struct client *client;
};

static void on_done(struct lock_reader *reader, struct json_writer *json, const char *code,
                    const char *text) {
    struct client *client = ((struct asker *)reader)->client;
    client_end(client);
    if (json == nullptr) {
        client_send_error(client, code, text);
        return;
    }
    client_send_json(client, json);
}

/* It reads the whole request, because a name may contain spaces. */
static void start(struct client *client, const struct span[WORDS_MAX], size_t) {
    struct span name = client->request;
    span_cut(&name, ' ');
    if (name.length > 0 && !lock_name_is_valid(name.text, name.length)) {
        client_send_error(client, ERROR_BAD_REQUEST,
                          "the lock's name is not valid; use " LOCK_NAME_SHAPE);
        return;
    }
    struct asker *asker = client_begin(client, nullptr);
    asker->client = client;
    asker->reader.done = on_done;
    memcpy(asker->reader.only, name.text, name.length);
    lock_listing_read(client->context, &asker->reader);
}

static void on_gone(struct client *client) {
    lock_listing_cancel(client->state);
}

const struct socket_handler locks_handler = {
    .verb = "locks",
    .start_words = start,
    .needs_no_election = true,
    .state_size = sizeof(struct asker),
    .gone = on_gone,
};
