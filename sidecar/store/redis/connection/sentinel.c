#include "store/redis/connection/sentinel.h"

#include "base/parse.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REPLICAS_MAX 10000
#define SWITCH_WORDS 5 /* name, old host and port, new host and port */

static bool set_address(struct redis_master *master, const char *host, size_t host_size,
                        const char *port, size_t port_size) {
    uint64_t number = 0;
    if (host_size == 0 || host_size > REDIS_HOST_MAX ||
        !parse_whole(port, port_size, UINT16_MAX, &number) || number == 0) {
        return false;
    }
    for (size_t i = 0; i < host_size; i++) {
        if (host[i] <= ' ' || host[i] > '~') {
            return false;
        }
    }
    memset(master, 0, sizeof *master);
    memcpy(master->host, host, host_size);
    master->port = (uint16_t)number;
    return true;
}

bool redis_master_read_address(const redisReply *reply, struct redis_master *master) {
    if (reply->type != REDIS_REPLY_ARRAY || reply->elements != 2 ||
        reply->element[0]->type != REDIS_REPLY_STRING ||
        reply->element[1]->type != REDIS_REPLY_STRING) {
        return false;
    }
    return set_address(master, reply->element[0]->str, reply->element[0]->len,
                       reply->element[1]->str, reply->element[1]->len);
}

/* Finds a field in a flat array of names and values. */
static bool find_number(const redisReply *reply, const char *name, uint64_t max, uint64_t *number) {
    for (size_t i = 0; i + 1 < reply->elements; i += 2) {
        const redisReply *key = reply->element[i];
        const redisReply *value = reply->element[i + 1];
        if (key->type == REDIS_REPLY_STRING && value->type == REDIS_REPLY_STRING &&
            strcmp(key->str, name) == 0) {
            return parse_whole(value->str, value->len, max, number);
        }
    }
    return false;
}

void redis_master_read_details(const redisReply *reply, struct redis_master *master) {
    uint64_t replicas = 0;
    if (reply->type != REDIS_REPLY_ARRAY) {
        return; /* probably not permitted */
    }
    master->epoch_known = find_number(reply, "config-epoch", UINT64_MAX, &master->epoch);
    if (find_number(reply, "num-slaves", REPLICAS_MAX, &replicas)) {
        master->replicas = (unsigned)replicas;
    }
}

bool redis_master_read_switch(const char *text, const char *name, struct redis_master *master) {
    const char *words[SWITCH_WORDS];
    size_t sizes[SWITCH_WORDS];
    for (size_t i = 0; i < SWITCH_WORDS; i++) {
        words[i] = text;
        sizes[i] = strcspn(text, " ");
        text += sizes[i];
        if ((*text == '\0') != (i + 1 == SWITCH_WORDS)) {
            return false;
        }
        text++;
    }
    return sizes[0] == strlen(name) && memcmp(words[0], name, sizes[0]) == 0 &&
           set_address(master, words[3], sizes[3], words[4], sizes[4]);
}

bool redis_master_is_same(const struct redis_master *a, const struct redis_master *b) {
    return a->port == b->port && strcmp(a->host, b->host) == 0;
}

bool redis_master_is_older(const struct redis_master *reported, const struct redis_master *known) {
    return reported->epoch_known && known->epoch_known && reported->epoch < known->epoch;
}

bool redis_master_has_moved(const struct redis_master *current,
                            const struct redis_master *reported) {
    /* With the same epoch, it is another name for the same server. */
    bool later =
        !current->epoch_known || !reported->epoch_known || reported->epoch > current->epoch;
    return current->port != 0 && reported->port != 0 && later &&
           !redis_master_is_same(current, reported);
}

void redis_sentinels_init(struct redis_sentinels *sentinels, const struct redis_url *url,
                          uv_loop_t *loop, struct open_handles *handles) {
    memset(sentinels, 0, sizeof *sentinels);
    sentinels->url = url;
    sentinels->loop = loop;
    sentinels->handles = handles;
    redis_sentinels_reload(sentinels);
}

void redis_sentinels_reload(struct redis_sentinels *sentinels) {
    const struct redis_url *url = sentinels->url;
    sentinels->first = 0;
    for (size_t i = 0; i < url->sentinel_count; i++) {
        const struct redis_endpoint *sentinel = &url->sentinels[i];
        resolver_init(&sentinels->resolvers[i], sentinels->loop, sentinels->handles, sentinel->host,
                      sentinel->port);
    }
}

void redis_sentinels_learn(struct redis_sentinels *sentinels, const struct redis_master *reported) {
    if (reported->replicas > sentinels->replicas) {
        sentinels->replicas = reported->replicas;
    }
    if (reported->epoch_known && !redis_master_is_older(reported, &sentinels->newest)) {
        sentinels->newest = *reported;
    }
}

void redis_sentinels_trust(struct redis_sentinels *sentinels, const struct redis_master *master,
                           size_t source) {
    assert(source < sentinels->url->sentinel_count && master->port != 0);
    sentinels->first = source;
    sentinels->newest = *master;
}
