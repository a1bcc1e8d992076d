#include "locks/http_query.h"

#include "base/text.h"
#include "publish/query.h"

#include <string.h>

enum { NAME, ID, TTL, WAIT, SLOTS, TOKEN, PARAMETER_COUNT };

/* A number or a duration may have as many bytes as a name. */
constexpr int LENGTH_MAX = LOCK_NAME_MAX;

static const struct query_parameter parameters[PARAMETER_COUNT] = {
    [NAME] = {"name", QUERY_TEXT,
              .hint = "the lock's name must be " LOCK_NAME_SHAPE ", percent-encoded, given once"},
    [ID] = {"id", QUERY_TEXT,
            .hint = "bad query: id must be 1 to 128 bytes of UTF-8 without control characters, "
                    "given once"},
    [TTL] = {"ttl", QUERY_NS, LENGTH_MAX, LOCK_QUERY_TTL_MIN_NS, LOCK_QUERY_TIME_MAX_NS,
             "bad query: ttl must be a duration from 100ms to 1h, such as ttl=30s, given once"},
    [WAIT] = {"wait", QUERY_NS, LENGTH_MAX, 0, LOCK_QUERY_TIME_MAX_NS,
              "bad query: wait must be a duration up to 1h, such as wait=10s, given once"},
    [SLOTS] = {"slots", QUERY_NUMBER, LENGTH_MAX, 1, LOCK_SLOTS_MAX,
               "bad query: slots must be a number from 1 to 64, given once"},
    [TOKEN] = {"token", QUERY_NUMBER, LENGTH_MAX, 1, UINT64_MAX,
               "bad query: token must be a number, taken from an earlier reply, given once"},
};

/* Returns false if `field` is set already, or the text is not valid. */
static bool set_text(char *field, size_t size, struct span encoded) {
    return field[0] == '\0' && span_decode(encoded, field, size) == SPAN_DECODED &&
           field[0] != '\0' && text_is_plain(field, strlen(field));
}

/* In a query, most libraries write a space as "+". Returns true if the parameter is absent. */
static bool read_text(char *field, size_t size, const struct query_value *value) {
    char spaced[3 * LOCK_NAME_MAX];
    size_t length = value->given.length;
    if (value->count != 1 || length > sizeof spaced) {
        return value->count == 0;
    }
    for (size_t i = 0; i < length; i++) {
        spaced[i] = (char)(value->given.text[i] == '+' ? ' ' : value->given.text[i]);
    }
    return set_text(field, size, (struct span){spaced, length});
}

const char *lock_query_parse(struct lock_query *parsed, const char *name, const char *query) {
    struct query_value values[PARAMETER_COUNT];
    query_parse(query, parameters, PARAMETER_COUNT, values);
    *parsed = (struct lock_query){.ttl_ns = (int64_t)values[TTL].number,
                                  .wait_ns = (int64_t)values[WAIT].number,
                                  .slots = values[SLOTS].number,
                                  .token = values[TOKEN].number};
    if (strchr(name, '/') != nullptr) {
        return "write a slash in the lock's name as %2F";
    }
    if (name[0] != '\0' && !set_text(parsed->name, sizeof parsed->name, span_of(name))) {
        return parameters[NAME].hint;
    }
    values[NAME].is_bad = !read_text(parsed->name, sizeof parsed->name, &values[NAME]);
    values[ID].is_bad = !read_text(parsed->id, sizeof parsed->id, &values[ID]);
    for (size_t i = 0; i < PARAMETER_COUNT; i++) {
        if (values[i].is_bad) {
            return parameters[i].hint;
        }
    }
    return nullptr;
}
