#include "base/json.h"

#include "base/clock.h"
#include "base/memory.h"
#include "base/text.h"

#include <assert.h>
#include <string.h>

constexpr int ROOM_MIN = 1024; /* enough for most answers */

/* Returns where to write up to `length` bytes, or NULL if they do not fit. */
static char *reserve(struct json_writer *json, size_t length) {
    assert(json->length <= json->size);
    if (length > json->size - json->length) {
        if (json->fixed) {
            json->overflow = true;
            return nullptr;
        }
        json->size = 2 * json->size + length + ROOM_MIN;
        json->text = memory_grow(json->text, json->size, 1);
    }
    return json->text + json->length;
}

static void append(struct json_writer *json, const char *bytes, size_t length) {
    char *to = reserve(json, length);
    if (to != nullptr) {
        memcpy(to, bytes, length);
        json->length += length;
    }
}

void json_append(struct json_writer *json, const char *text) {
    append(json, text, strlen(text));
}

/* The length of the prefix that needs no escaping, up to `max`. */
static size_t plain_length(const char *text, size_t max) {
    size_t length = 0;
    while (length < max && text[length] >= ' ' && text[length] <= '~' && text[length] != '"' &&
           text[length] != '\\') {
        length++;
    }
    return length;
}

void json_append_escaped(struct json_writer *json, const char *text) {
    size_t left = json->string_max > 0 ? json->string_max : SIZE_MAX;
    while (*text != '\0' && !json->overflow) {
        size_t length = plain_length(text, left);
        if (length > 0) {
            append(json, text, length);
            text += length;
        } else {
            char escaped[TEXT_ESCAPED_MAX];
            text += text_escape_one(text, escaped, &length);
            if (length > left) {
                append(json, "...", 3);
                return;
            }
            append(json, escaped, length);
        }
        left -= length;
    }
}

/* Writes what precedes a value: a comma, unless it is the first one, and the name. */
static void begin(struct json_writer *json, const char *name) {
    size_t length = name != nullptr ? strlen(name) : 0;
    char *to = reserve(json, length + sizeof ",\"\":");
    if (to == nullptr) {
        return;
    }
    /* Strings end in a quote, so a bracket here has just been opened. */
    if (json->length > 0 && to[-1] != '{' && to[-1] != '[') {
        *to++ = ',';
    }
    if (name != nullptr) {
        *to++ = '"';
        to = mempcpy(to, name, length);
        *to++ = '"';
        *to++ = ':';
    }
    json->length = (size_t)(to - json->text);
}

void json_put(struct json_writer *json, const char *name, const char *value) {
    begin(json, name);
    json_append(json, value);
}

void json_put_text(struct json_writer *json, const char *name, const char *value) {
    if (value == nullptr) {
        json_put(json, name, "null");
        return;
    }
    begin(json, name);
    append(json, "\"", 1);
    json_append_escaped(json, value);
    append(json, "\"", 1);
}

void json_put_number(struct json_writer *json, const char *name, int64_t value) {
    char digits[20];
    size_t at = sizeof digits;
    uint64_t rest = value < 0 ? -(uint64_t)value : (uint64_t)value;
    do {
        digits[--at] = (char)('0' + rest % 10);
        rest /= 10;
    } while (rest > 0);
    if (value < 0) {
        digits[--at] = '-';
    }
    begin(json, name);
    append(json, digits + at, sizeof digits - at);
}

void json_put_if_known(struct json_writer *json, const char *name, bool known, int64_t value) {
    if (known) {
        json_put_number(json, name, value);
    } else {
        json_put(json, name, "null");
    }
}

void json_put_time(struct json_writer *json, const char *name, int64_t real_ms) {
    char text[CLOCK_TEXT_SIZE];
    json_put_text(json, name, real_ms != 0 ? clock_format(real_ms, text) : nullptr);
}
