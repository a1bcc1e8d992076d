#ifndef GAVEL_TESTS_UNIT_STORE_POSTGRES_SERVER_H
#define GAVEL_TESTS_UNIT_STORE_POSTGRES_SERVER_H

/* A PostgreSQL server for a test, with an ordinary role "app" and a database "app". */

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "kit/served.h"

struct postgres_server {
    struct served served;
    unsigned port;
};

/* Runs one line of SQL as the superuser. Returns whether it succeeded. */
static inline bool postgres_server_sql(const struct postgres_server *server, const char *database,
                                       const char *sql) {
    return served_command(&server->served, "sql %s %s", database, sql);
}

static inline void postgres_server_stop(struct postgres_server *server) {
    served_stop(&server->served);
    free(server);
}

/* NULL if PostgreSQL is not installed. */
static inline struct postgres_server *postgres_server_start(void) {
    struct postgres_server *server = calloc(1, sizeof *server);
    if (server == nullptr || !served_start(&server->served, "postgres", nullptr)) {
        free(server);
        return nullptr;
    }
    server->port = server->served.port;
    return server;
}

#endif
