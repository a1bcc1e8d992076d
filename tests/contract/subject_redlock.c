#include "contract.h"

#include "../unit/store/redis_server.h"
#include "store/redlock/redlock.h"

#include <signal.h>
#include <stdio.h>

/* Three independent servers. freeze() stops all of them, because the suite needs a store that does
 * not answer. */

constexpr int NODES = 3;

static struct redis_server *servers[NODES];

static void stop(struct contract_space *) {
    for (size_t i = 0; i < NODES; i++) {
        if (servers[i] != nullptr) {
            redis_server_stop(servers[i]);
        }
    }
}

static bool start(struct contract_space *space, char *why, size_t why_size) {
    for (size_t i = 0; i < NODES; i++) {
        servers[i] = redis_server_start(nullptr);
        if (servers[i] == nullptr) {
            snprintf(why, why_size, "cannot start three redis-servers");
            stop(space);
            return false;
        }
    }
    snprintf(space->url, sizeof space->url,
             "redlock:redis://127.0.0.1:%u/3,redis://127.0.0.1:%u/3,redis://127.0.0.1:%u/3",
             servers[0]->port, servers[1]->port, servers[2]->port);
    return true;
}

static void freeze(struct contract_space *) {
    for (size_t i = 0; i < NODES; i++) {
        redis_server_signal(servers[i], SIGSTOP);
    }
}

static void thaw(struct contract_space *) {
    for (size_t i = 0; i < NODES; i++) {
        redis_server_signal(servers[i], SIGCONT);
    }
}

static void disconnect(struct contract_space *) {
    for (size_t i = 0; i < NODES; i++) {
        redis_server_run(servers[i], "CLIENT KILL TYPE normal");
    }
}

static void damage(struct contract_space *, const char *namespace_, const char *election,
                   const char *record) {
    char text[STORE_RECORD_TEXT_MAX + 2] = "";
    memset(text, 'x', STORE_RECORD_TEXT_MAX + 1);
    for (size_t i = 0; i < NODES; i++) {
        redis_server_run(servers[i], "EVAL %s 2 gavel:{%s/%s}:cells gavel:{%s/%s}:jobs %s %s",
                         "redis.call('SELECT', 3) redis.call('HSET', KEYS[2], ARGV[1], ARGV[2]) "
                         "return redis.call('HSET', KEYS[1], ARGV[1], ARGV[2])",
                         namespace_, election, namespace_, election, record, text);
    }
}

static void open_tables(struct contract_space *, const char *namespace_) {
    for (size_t i = 0; i < NODES; i++) {
        redis_server_run(servers[i], "EVAL %s 1 gavel:{%s}:votes",
                         "redis.call('SELECT', 3) "
                         "local text = redis.call('HGET', KEYS[1], 'table'):gsub(' 0 ', ' 1 ', 1) "
                         "return redis.call('HSET', KEYS[1], 'table', text)",
                         namespace_);
    }
}

const struct contract_subject contract_subject = {.name = "redlock",
                                                  .type = &redlock_store_type,
                                                  .start = start,
                                                  .stop = stop,
                                                  .freeze = freeze,
                                                  .thaw = thaw,
                                                  .disconnect = disconnect,
                                                  .damage = damage,
                                                  .is_idle = redlock_is_idle,
                                                  .open_tables = open_tables,
                                                  .wakes = true,
                                                  .expires = true};
