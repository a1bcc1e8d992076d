#include "redis_subject.h"

/* Redis with a replica that must acknowledge every grant and renewal. */

static struct redis_server *replica;

static void stop(struct contract_space *space) {
    if (replica != nullptr) {
        redis_server_stop(replica);
    }
    if (space->data != nullptr) {
        redis_server_stop(space->data);
    }
}

static bool is_synced(const struct redis_server *master) {
    redisReply *reply = redis_server_do(master, "WAIT 1 100");
    bool synced = reply->type == REDIS_REPLY_INTEGER && reply->integer == 1;
    freeReplyObject(reply);
    return synced;
}

static bool start(struct contract_space *space, char *why, size_t why_size) {
    static char port[8]; /* static, because a restart reuses the arguments */
    const char *const quick[] = {"--repl-diskless-sync-delay", "0", nullptr};
    const char *const follow[] = {"--replicaof", "127.0.0.1", port, nullptr};
    struct redis_server *master = redis_server_start(quick);
    space->data = master;
    if (master != nullptr) {
        snprintf(port, sizeof port, "%u", master->port);
        replica = redis_server_start(follow);
    }
    bool ready = false;
    for (int i = 0; replica != nullptr && !ready && i < 200; i++) {
        ready = is_synced(master);
    }
    if (!ready) {
        snprintf(why, why_size, "cannot start redis-server with a replica");
        stop(space);
        return false;
    }
    snprintf(space->url, sizeof space->url, "redis://127.0.0.1:%u/3", master->port);
    static const struct redis_options options = {.wait_replicas = 1};
    space->settings = &options;
    return true;
}

const struct contract_subject contract_subject = REDIS_SUBJECT("redis with a replica");
