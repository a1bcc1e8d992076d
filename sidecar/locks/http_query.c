#include "locks/http_query.h"

#include "base/duration.h"
#include "base/parse.h"
#include "publish/http_target.h"

#include <string.h>

#define BAD_NAME "the lock's name must be " LOCK_NAME_SHAPE ", percent-encoded, given once"

enum parameter { NAME, ID, TTL, WAIT, SLOTS, TOKEN, PARAMETER_COUNT };

static const struct {
    const char *name, *problem;
} parameters[PARAMETER_COUNT] = {
    [NAME] = {"name", BAD_NAME},
    [ID] = {"id",
            "bad query: id must be 1 to 128 bytes of UTF-8 without control characters, given once"},
    [TTL] = {"ttl",
             "bad query: ttl must be a duration from 100ms to 1h, such as ttl=30s, given once"},
    [WAIT] = {"wait", "bad query: wait must be a duration up to 1h, such as wait=10s, given once"},
    [SLOTS] = {"slots", "bad query: slots must be a number from 1 to 64, given once"},
    [TOKEN] = {"token",
               "bad query: token must be a number, taken from an earlier reply, given once"},
};

static bool set_text(char *field, size_t size, const char *text) {
    size_t length = strlen(text);
    if (field[0] != '\0' || length == 0 || length >= size || !text_is_plain(text, length)) {
        return false;
    }
    memcpy(field, text, length + 1);
    return true;
}

static bool set_time(int64_t *field, int64_t min_ns, const char *text) {
    return duration_parse(text, field) == nullptr && *field >= min_ns &&
           *field <= LOCK_QUERY_TIME_MAX_NS;
}

static bool set_number(uint64_t *field, uint64_t max, const char *text) {
    return parse_whole(text, strlen(text), max, field) && *field > 0;
}

static bool set_value(struct lock_query *parsed, enum parameter parameter, const char *text) {
    switch (parameter) {
    case NAME:
        return set_text(parsed->name, sizeof parsed->name, text);
    case ID:
        return set_text(parsed->id, sizeof parsed->id, text);
    case TTL:
        return set_time(&parsed->ttl_ns, LOCK_QUERY_TTL_MIN_NS, text);
    case WAIT:
        return strcmp(text, "0") == 0 || set_time(&parsed->wait_ns, 0, text);
    case SLOTS:
        return set_number(&parsed->slots, LOCK_SLOTS_MAX, text);
    case TOKEN:
    case PARAMETER_COUNT:
        break;
    }
    return set_number(&parsed->token, UINT64_MAX, text);
}

/* In a query, most libraries write a space as "+". */
static bool decode_value(struct span value, char text[LOCK_NAME_MAX + 1]) {
    char spaced[3 * LOCK_NAME_MAX];
    if (value.length == 0 || value.length > sizeof spaced) {
        return false;
    }
    for (size_t i = 0; i < value.length; i++) {
        spaced[i] = (char)(value.text[i] == '+' ? ' ' : value.text[i]);
    }
    return http_server_decode(spaced, value.length, text, LOCK_NAME_MAX + 1);
}

const char *lock_query_parse(struct lock_query *parsed, const char *name, const char *query) {
    char text[LOCK_NAME_MAX + 1];
    *parsed = (struct lock_query){.ttl_ns = 0};
    if (strchr(name, '/') != nullptr) {
        return "write a slash in the lock's name as %2F";
    }
    if (name[0] != '\0' && (!http_server_decode(name, strlen(name), text, sizeof text) ||
                            !set_value(parsed, NAME, text))) {
        return BAD_NAME;
    }
    for (enum parameter i = 0; i < PARAMETER_COUNT; i++) {
        struct span value;
        size_t count = http_query_find(query, parameters[i].name, &value);
        if (count == 0) {
            continue;
        }
        if (count > 1 || !decode_value(value, text) || !set_value(parsed, i, text)) {
            return parameters[i].problem;
        }
    }
    return nullptr;
}
