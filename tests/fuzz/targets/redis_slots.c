/* The map and the redirects of Redis Cluster. Each slot must lead to a known node or to none, and
 * each host must be plain text. */
#include "store/redis/cluster/slots.h"
#include "store/redis/connection/protocol.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void check_node(const struct redis_endpoint *node) {
    require(memchr(node->host, '\0', sizeof node->host) != nullptr);
    require(node->port == 0 || node->host[0] != '\0');
    for (const char *c = node->host; *c != '\0'; c++) {
        require(*c > ' ' && *c <= '~' && *c != '/' && *c != '"');
    }
}

static void check_map(const redisReply *reply) {
    struct redis_slots *slots = redis_slots_parse(reply, "sender");
    if (slots == nullptr) {
        return;
    }
    require(slots->count <= REDIS_MEMBERS_MAX);
    require(redis_slots_overlap(slots, slots) == (slots->count > 0) ||
            slots->members[0].id[0] == '\0');
    for (size_t i = 0; i < slots->count; i++) {
        check_node(&slots->members[i].endpoint);
    }
    for (unsigned slot = 0; slot < REDIS_SLOTS; slot++) {
        require(slots->owners[slot] <= slots->count);
    }
    redis_slots_free(slots);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct redis_reader reader;
    struct redis_redirect redirect;
    redisReply *reply = nullptr;
    redis_reader_init(&reader);
    reader.expects_map = true;
    redis_reader_feed(&reader, (const char *)data,
                      size < REDIS_REPLY_BYTES_MAX ? size : REDIS_REPLY_BYTES_MAX);
    while (redis_reader_next(&reader, &reply) == REDIS_READER_REPLY) {
        check_map(reply);
        if (reply->type == REDIS_REPLY_ERROR &&
            redis_redirect_parse(reply->str, "sender", &redirect)) {
            require(redirect.slot < REDIS_SLOTS && redis_slot_of(reply->str) < REDIS_SLOTS);
            check_node(&redirect.node);
        }
        freeReplyObject(reply);
    }
    redis_reader_finish(&reader);
    return 0;
}
