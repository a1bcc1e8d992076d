/* Pub/sub messages of a Redis server or a Sentinel. The fields of a parsed release, turn or master
 * switch must be within the message and within their bounds. */
#include "store/redis/connection/protocol.h"
#include "store/redis/connection/sentinel.h"
#include "store/redis/locks_records/lock_script.h"
#include "store/redis/requests.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void check_release(const redisReply *message) {
    struct redis_release release;
    if (!redis_release_read(message, "shop", &release)) {
        return;
    }
    const redisReply *channel = message->element[1];
    const redisReply *text = message->element[2];
    require(release.election > channel->str);
    require(release.election + release.length < channel->str + channel->len);
    require(text->str[0] >= '0' && text->str[0] <= '9');
    size_t word = release.clean ? strlen(" clean") : strlen(" unclean");
    size_t digits = strspn(text->str, "0123456789");
    bool has_nonce = text->len == digits + word + 1 + (size_t)2 * NONCE_BYTES;
    static const unsigned char none[NONCE_BYTES];
    require(digits <= 16 && (has_nonce || text->len == digits + word));
    require(has_nonce || memcmp(release.nonce, none, NONCE_BYTES) == 0);
}

static void check_switch(const redisReply *message) {
    struct redis_master master;
    if (message->type != REDIS_REPLY_ARRAY || message->elements != 3 ||
        message->element[2]->type != REDIS_REPLY_STRING ||
        !redis_master_read_switch(message->element[2]->str, "mine", &master)) {
        return;
    }
    require(memchr(master.host, '\0', sizeof master.host) != nullptr && master.host[0] != '\0');
    require(master.port != 0);
}

static void check_turn(const redisReply *message) {
    uint64_t session;
    const char *name;
    if (message->type == REDIS_REPLY_ARRAY && message->elements == 3 &&
        message->element[2]->type == REDIS_REPLY_STRING &&
        redis_locks_read_turn(message->element[2], &session, &name)) {
        require(session != 0 && lock_name_is_valid(name, strlen(name)));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct redis_reader reader;
    redisReply *reply = nullptr;
    redis_reader_init(&reader);
    redis_reader_feed(&reader, (const char *)data, size);
    while (redis_reader_next(&reader, &reply) == REDIS_READER_REPLY) {
        check_release(reply);
        check_switch(reply);
        check_turn(reply);
        freeReplyObject(reply);
    }
    redis_reader_finish(&reader);
    return 0;
}
