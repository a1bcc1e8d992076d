#include "base/text.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

static bool is_continuation(unsigned char byte) {
    return (byte & 0xC0) == 0x80;
}

/* Length of the UTF-8 character at `at`, or 0 if it is invalid (RFC 3629: shortest form, no
 * surrogates, up to U+10FFFF). Reads no further than the first invalid byte, which may be the NUL.
 */
static size_t utf8_length(const unsigned char *at) {
    if (at[0] < 0x80) {
        return 1;
    }
    if (at[0] >= 0xC2 && at[0] <= 0xDF) {
        return is_continuation(at[1]) ? 2 : 0;
    }
    if (at[0] >= 0xE0 && at[0] <= 0xEF) {
        unsigned char min = at[0] == 0xE0 ? 0xA0 : 0x80;
        unsigned char max = at[0] == 0xED ? 0x9F : 0xBF;
        return at[1] >= min && at[1] <= max && is_continuation(at[2]) ? 3 : 0;
    }
    if (at[0] >= 0xF0 && at[0] <= 0xF4) {
        unsigned char min = at[0] == 0xF0 ? 0x90 : 0x80;
        unsigned char max = at[0] == 0xF4 ? 0x8F : 0xBF;
        return at[1] >= min && at[1] <= max && is_continuation(at[2]) && is_continuation(at[3]) ? 4
                                                                                                : 0;
    }
    return 0;
}

static size_t put(char *out, const char *escaped, size_t length) {
    memcpy(out, escaped, length);
    return length;
}

static size_t put_code(char *out, unsigned code) {
    static const char digits[] = "0123456789abcdef";
    const char escaped[6] = {'\\', 'u', '0', '0', digits[code >> 4 & 15], digits[code & 15]};
    return put(out, escaped, sizeof escaped);
}

size_t text_escape_one(const char *text, char out[TEXT_ESCAPED_MAX], size_t *out_length) {
    assert(*text != '\0');
    const unsigned char *at = (const unsigned char *)text;
    size_t length = utf8_length(at);
    if (length == 0) {
        *out_length = put(out, "\\ufffd", 6);
        return 1;
    }
    if (length == 2 && at[0] == 0xC2 && at[1] < 0xA0) {
        *out_length = put_code(out, at[1]); /* C1: terminals interpret these too */
    } else if (at[0] == '\n') {
        *out_length = put(out, "\\n", 2);
    } else if (at[0] == '\t') {
        *out_length = put(out, "\\t", 2);
    } else if (at[0] == '\r') {
        *out_length = put(out, "\\r", 2);
    } else if (at[0] == '"' || at[0] == '\\') {
        out[0] = '\\';
        out[1] = *text;
        *out_length = 2;
    } else if (at[0] < 0x20 || at[0] == 0x7F) {
        *out_length = put_code(out, at[0]);
    } else {
        *out_length = put(out, text, length);
    }
    return length;
}

const char *text_quote(const char *text, char *out, size_t size) {
    static const char ellipsis[] = "...\"";
    assert(size > sizeof ellipsis);
    size_t length = 1;
    size_t ellipsis_at = 1; /* the last position at which the ellipsis fits */
    out[0] = '"';
    while (*text != '\0') {
        char escaped[TEXT_ESCAPED_MAX];
        size_t escaped_length;
        bool unescaped = *text == '"' || *text == '\\';
        text += text_escape_one(text, escaped, &escaped_length);
        if (unescaped) {
            escaped[0] = escaped[1];
            escaped_length = 1;
        }
        if (length + escaped_length + 2 > size) {
            memcpy(out + ellipsis_at, ellipsis, sizeof ellipsis);
            return out;
        }
        memcpy(out + length, escaped, escaped_length);
        length += escaped_length;
        if (length + sizeof ellipsis <= size) {
            ellipsis_at = length;
        }
    }
    memcpy(out + length, "\"", 2);
    return out;
}

bool text_is_plain(const char *text, size_t length) {
    for (size_t i = 0, size = 0; i < length; i += size) {
        unsigned char at[4] = {(unsigned char)text[i]};
        if (at[0] >= 0x80) {
            memcpy(at, text + i, length - i < sizeof at ? length - i : sizeof at);
        }
        size = utf8_length(at);
        if (size == 0 || at[0] < 0x20 || at[0] == 0x7F || (at[0] == 0xC2 && at[1] < 0xA0)) {
            return false;
        }
    }
    return true;
}

void text_copy_printable(char *out, size_t size, const char *text, size_t length) {
    assert(size > 0);
    size_t used = 0;
    for (; used < length && used + 1 < size; used++) {
        out[used] = text[used];
        if (text[used] < ' ' || text[used] > '~') {
            out[used] = '?';
        }
    }
    out[used] = '\0';
}

void text_format(char *text, size_t size, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, size, format, arguments);
    va_end(arguments);
}

void text_append(char *text, size_t size, const char *format, ...) {
    size_t used = strlen(text);
    assert(used < size);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text + used, size - used, format, arguments);
    va_end(arguments);
}
