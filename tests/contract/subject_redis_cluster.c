#include "contract.h"

#include "kit/served.h"
#include "store/redis/redis.h"

/* Three masters with replicas, behind the URL of a replica. Each test has its own namespace, and so
 * the tests spread over the masters. */

static struct served cluster;

static bool start(struct contract_space *space, char *why, size_t why_size) {
    bool started = served_start(&cluster, "cluster", nullptr);
    snprintf(space->url, sizeof space->url, "%s", cluster.url);
    snprintf(why, why_size, "%s", cluster.why);
    space->access.user = "gavel"; /* with only the documented rights */
    space->access.password = "pw";
    return started;
}

static void stop(struct contract_space *) {
    served_stop(&cluster);
}

static void freeze(struct contract_space *) {
    served_command(&cluster, "freeze");
}

static void thaw(struct contract_space *) {
    served_command(&cluster, "thaw");
}

static void disconnect(struct contract_space *) {
    served_command(&cluster, "disconnect");
}

static void damage(struct contract_space *, const char *namespace_, const char *election,
                   const char *record) {
    served_command(&cluster, "damage %s %s %s", namespace_, election, record);
}

const struct contract_subject contract_subject = {.name = "redis_cluster",
                                                  .type = &redis_store_type,
                                                  .start = start,
                                                  .stop = stop,
                                                  .freeze = freeze,
                                                  .thaw = thaw,
                                                  .disconnect = disconnect,
                                                  .damage = damage,
                                                  .wakes = true,
                                                  .expires = true};
