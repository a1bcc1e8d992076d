/* "resign": replies once the lock is released. */
#include "publish/socket_attach.h"

static void resign_start(struct client *client, struct board_entry *entry) {
    const struct socket_setup *setup = client->setup;
    size_t election = (size_t)(entry - setup->board->entries);
    if (client_reject_in_drain(client)) {
        return;
    }
    bool first = list_is_empty(socket_handler_clients(client->server, &resign_handler, election));
    client_begin(client, entry);
    if (first) {
        setup->resign(setup->context, election);
    }
}

static void resign_drain(struct client *client) {
    client_end(client);
    (void)client_reject_in_drain(client);
}

const struct socket_handler resign_handler = {
    .verb = "resign",
    .start = resign_start,
    .drain = resign_drain,
};

void socket_resigned(struct socket_server *server, size_t election) {
    LIST_EACH (client, socket_handler_clients(server, &resign_handler, election), struct client,
               in_handler) {
        client_end(client);
        client_count_ok(client);
        client_send(client, "ok\n", 3);
    }
    attach_resigned(server, election);
    socket_resume(server); /* last, because the next request may be another resign */
}
