#include "contract.h"

#include "../unit/store/postgres_server.h"
#include "store/postgres/postgres.h"

static bool start(struct contract_space *space, char *why, size_t why_size) {
    struct postgres_server *server = postgres_server_start();
    if (server == nullptr) {
        snprintf(why, why_size, "cannot start a PostgreSQL server");
        return false;
    }
    snprintf(space->url, sizeof space->url, "postgres://app@127.0.0.1:%u/app", server->port);
    space->data = server;
    return true;
}

static void stop(struct contract_space *space) {
    postgres_server_stop(space->data);
}

static void freeze(struct contract_space *space) {
    const struct postgres_server *server = space->data;
    served_command(&server->served, "freeze");
}

static void thaw(struct contract_space *space) {
    const struct postgres_server *server = space->data;
    served_command(&server->served, "thaw");
}

static void disconnect(struct contract_space *space) {
    postgres_server_sql(space->data, "app",
                        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                        " WHERE usename = 'app'");
}

static void damage(struct contract_space *space, const char *namespace_, const char *election,
                   const char *record) {
    char sql[400];
    snprintf(sql, sizeof sql,
             "UPDATE gavel_job SET record = repeat('x', 501)"
             " WHERE namespace = '%s' AND election = '%s' AND name = '%s'",
             namespace_, election, record);
    postgres_server_sql(space->data, "app", sql);
}

const struct contract_subject contract_subject = {
    .name = "postgres",
    .type = &postgres_store_type,
    .start = start,
    .stop = stop,
    .freeze = freeze,
    .thaw = thaw,
    .disconnect = disconnect,
    .damage = damage,
    .wakes = true,
    .frees_on_close = true,
    .limits_waiters = true,
    .reports_since = true,
    .standalone = true,
};
