/* Replies of a Redis server or a Sentinel on a new connection; the first byte selects the requests.
 * The handshake may succeed only after the last reply, and a failure must have a message. */
#include "store/redis/connection/handshake.h"
#include "store/redis/connection/protocol.h"
#include "store/redis/requests.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

/* Replaces the real connection. */
bool redis_stream_send(struct redis_stream *, char *bytes, size_t size) {
    require(size > 0);
    free(bytes);
    return true;
}

static void check_master(const struct redis_master *master) {
    require(memchr(master->host, '\0', sizeof master->host) != nullptr);
    require((master->host[0] != '\0') == (master->port != 0));
    for (const char *at = master->host; *at != '\0'; at++) {
        require(*at > ' ' && *at <= '~');
    }
}

/* Parses the same reply as later messages: a reply to WAIT, a Sentinel's +switch-master. */
static void check_later(const redisReply *reply) {
    char text[REDIS_BARRIER_TEXT];
    struct redis_master master = {.port = 0};
    enum redis_barrier_result result = redis_barrier_read(2, reply, text);
    require(result != REDIS_BARRIER_PASSED ||
            (reply->type == REDIS_REPLY_INTEGER && reply->integer >= 2));
    require(memchr(text, '\0', sizeof text) != nullptr);
    if (reply->type == REDIS_REPLY_STRING &&
        redis_master_read_switch(reply->str, "mine", &master)) {
        require(strncmp(reply->str, "mine ", 5) == 0 && master.port != 0);
    }
    check_master(&master);
}

static enum redis_handshake_result check_reply(struct redis_handshake *handshake,
                                               const redisReply *reply) {
    size_t answered = handshake->answered;
    enum redis_handshake_result result = redis_handshake_reply(handshake, reply);
    require(memchr(handshake->problem, '\0', sizeof handshake->problem) != nullptr);
    require(memchr(handshake->version, '\0', sizeof handshake->version) != nullptr);
    check_master(&handshake->master);
    if (result == REDIS_HANDSHAKE_FAILED) {
        require(handshake->problem[0] != '\0');
    } else {
        require(handshake->answered == answered + 1);
        require((result == REDIS_HANDSHAKE_DONE) == (handshake->answered == handshake->count));
    }
    if (result == REDIS_HANDSHAKE_DONE && handshake->setup.sentinel) {
        require(handshake->master.port != 0);
    }
    return result;
}

static void play(struct redis_handshake *handshake, const uint8_t *data, size_t size) {
    struct redis_reader reader;
    redisReply *reply = nullptr;
    enum redis_handshake_result result = REDIS_HANDSHAKE_MORE;
    redis_reader_init(&reader);
    redis_reader_feed(&reader, (const char *)data, size);
    while (redis_reader_next(&reader, &reply) == REDIS_READER_REPLY) {
        check_later(reply);
        if (result == REDIS_HANDSHAKE_MORE) {
            result = check_reply(handshake, reply);
        }
        freeReplyObject(reply);
    }
    redis_reader_finish(&reader);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static struct redis_access access;
    struct redis_url *url = &access.url;
    struct redis_handshake handshake;
    if (size == 0) {
        return 0;
    }
    memset(&access, 0, sizeof access);
    access.password = (data[0] & 4) != 0 ? "p" : nullptr;
    url->database = (data[0] & 8) != 0 ? 3 : 0;
    url->sentinel = (data[0] & 2) != 0;
    strcpy(url->master, "mine");
    struct redis_handshake_setup setup = {.access = &access,
                                          .host = (data[0] & 16) != 0 ? "::1" : "127.0.0.1",
                                          .port = 6379,
                                          .requests = (data[0] & 3) == 1,
                                          .sentinel = url->sentinel};
    if (redis_handshake_begin(&handshake, &setup, nullptr) == REDIS_HANDSHAKE_MORE) {
        play(&handshake, data + 1, size - 1);
    }
    return 0;
}
