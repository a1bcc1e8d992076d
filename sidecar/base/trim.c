#include "base/trim.h"

#include <string.h>
#include <strings.h>

#define BLANKS " \t\r\n\v\f"
#define LINE_ENDS "\r\n"

static struct span trim(struct span value, const char *around) {
    while (value.length > 0 && strchr(around, value.text[0]) != nullptr) {
        value.text++;
        value.length--;
    }
    while (value.length > 0 && strchr(around, value.text[value.length - 1]) != nullptr) {
        value.length--;
    }
    return value;
}

static struct span skip_mark(const char *text) {
    static const char mark[] = "\xEF\xBB\xBF";
    text += strncmp(text, mark, sizeof mark - 1) == 0 ? sizeof mark - 1 : 0;
    return span_of(text);
}

/* Whether one pair of quotes is around the whole value, unlike in "a","b". */
static bool is_quoted(struct span value) {
    int quote = value.length >= 2 ? (unsigned char)value.text[0] : '\0';
    return (quote == '"' || quote == '\'') &&
           memchr(value.text + 1, quote, value.length - 1) == value.text + value.length - 1;
}

struct span value_trim(const char *text) {
    struct span value = trim(skip_mark(text), BLANKS);
    if (is_quoted(value)) {
        value = trim((struct span){value.text + 1, value.length - 2}, BLANKS);
    }
    return value;
}

struct span value_trim_lines(const char *text) {
    return trim(skip_mark(text), LINE_ENDS);
}

bool value_is_off(const char *text) {
    return strcasecmp(text, "off") == 0 || strcasecmp(text, "false") == 0 ||
           strcasecmp(text, "no") == 0;
}
