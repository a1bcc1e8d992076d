#include "redis_subject.h"

static bool start(struct contract_space *space, char *why, size_t why_size) {
    struct redis_server *server = redis_server_start(nullptr);
    if (server == nullptr) {
        snprintf(why, why_size, "cannot start redis-server");
        return false;
    }
    /* As in deploy/docs/stores/redis.md. */
    redis_server_run(server,
                     "ACL SETUSER gavel on >pw ~gavel:* &gavel:* +eval +evalsha +get +set "
                     "+del +pttl +pexpire +pexpireat +hmget +hset +hdel +hscan +time +info +role "
                     "+select +publish +subscribe +wait");
    space->access.user = "gavel";
    space->access.password = "pw";
    snprintf(space->url, sizeof space->url, "redis://127.0.0.1:%u/3", server->port);
    space->data = server;
    return true;
}

static void disconnect(struct contract_space *space) {
    redis_server_run(space->data, "CLIENT KILL TYPE normal");
}

static void damage(struct contract_space *space, const char *namespace_, const char *election,
                   const char *record) {
    char text[STORE_RECORD_TEXT_MAX + 2] = "";
    memset(text, 'x', STORE_RECORD_TEXT_MAX + 1);
    redis_server_run(space->data, "EVAL %s 1 gavel:{%s/%s}:jobs %s %s",
                     "redis.call('SELECT', 3) return redis.call('HSET', KEYS[1], ARGV[1], ARGV[2])",
                     namespace_, election, record, text);
}

static void stop(struct contract_space *space) {
    redis_server_stop(space->data);
}

const struct contract_subject contract_subject =
    REDIS_SUBJECT("redis", .disconnect = disconnect, .damage = damage, .standalone = true);
