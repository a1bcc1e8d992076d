#ifndef GAVEL_BASE_JSON_H
#define GAVEL_BASE_JSON_H

#include <stddef.h>
#include <stdint.h>

/*
 * Writes JSON on one line, straight into a buffer, because applications ask before each side
 * effect. To read JSON, use jansson.
 *
 *     struct json_writer json = {.length = 0};
 *     json_append(&json, "{");
 *     json_put_text(&json, "state", "leader");
 *     json_append(&json, "}");
 *     free(json.text);
 */
struct json_writer {
    char *text; /* without a NUL */
    size_t length;
    size_t size;
    size_t string_max; /* longer strings, as escaped, end in "..."; 0: no limit */
    bool fixed;        /* `text` belongs to the caller and does not grow */
    bool overflow;     /* fixed: something did not fit and was left out */
};

/* These write one value, with a comma if another one precedes it. `name` is NULL in an array. */

/* `value` is JSON already: true, or the bracket that opens an array or object. */
void json_put(struct json_writer *json, const char *name, const char *value);
/* As escaped by base/text.h. NULL becomes null. */
void json_put_text(struct json_writer *json, const char *name, const char *value);
void json_put_number(struct json_writer *json, const char *name, int64_t value);
/* Writes the number if it is known, and otherwise null. */
void json_put_if_known(struct json_writer *json, const char *name, bool known, int64_t value);
/* In the format of clock_format(). 0 becomes null. */
void json_put_time(struct json_writer *json, const char *name, int64_t real_ms);

/* Appends `text` as it is, such as a closing bracket. */
void json_append(struct json_writer *json, const char *text);
/* Appends the contents of a string. */
void json_append_escaped(struct json_writer *json, const char *text);

#endif
