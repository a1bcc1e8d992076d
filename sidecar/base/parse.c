#include "base/parse.h"

#include <string.h>

#include <assert.h>
#include <ctype.h>

bool parse_whole(const char *text, size_t length, uint64_t max, uint64_t *number) {
    uint64_t sum = 0;
    for (size_t i = 0; i < length; i++) {
        uint64_t digit = (uint64_t)text[i] - '0';
        if (digit > 9 || digit > max || sum > (max - digit) / 10) {
            return false;
        }
        sum = sum * 10 + digit;
    }
    if (length == 0) {
        return false;
    }
    *number = sum;
    return true;
}

static int hex_value(char c) {
    if (c >= '0' && c <= '9') {
        return c - '0';
    }
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

bool parse_hex(const char *text, size_t length, unsigned char *bytes, size_t count) {
    if (length != 2 * count) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        int high = hex_value(text[2 * i]);
        int low = hex_value(text[2 * i + 1]);
        if (high < 0 || low < 0) {
            return false;
        }
        bytes[i] = (unsigned char)(high << 4 | low);
    }
    return true;
}

void format_hex(const unsigned char *bytes, size_t count, char *text) {
    static const char digits[] = "0123456789abcdef";
    for (size_t i = 0; i < count; i++) {
        *text++ = digits[bytes[i] >> 4];
        *text++ = digits[bytes[i] & 15];
    }
    *text = '\0';
}

int parse_percent(const char **text, const char *end) {
    assert(*text < end);
    const char *at = (*text)++;
    if (*at != '%') {
        return (unsigned char)*at;
    }
    int high = end - at > 2 ? hex_value((char)tolower((unsigned char)at[1])) : -1;
    int low = high >= 0 ? hex_value((char)tolower((unsigned char)at[2])) : -1;
    if (low < 0) {
        return -1;
    }
    *text = at + 3;
    return high << 4 | low;
}

struct span span_of(const char *text) {
    return (struct span){text, strlen(text)};
}

bool span_has(struct span span, char c) {
    return memchr(span.text, c, span.length) != nullptr;
}

enum span_decoding span_decode(struct span span, char *out, size_t size) {
    size_t used = 0;
    for (const char *end = span.text + span.length; span.text < end;) {
        int byte = parse_percent(&span.text, end);
        if (byte <= 0) {
            return SPAN_BAD_ESCAPE;
        }
        if (used + 1 >= size) {
            return SPAN_TOO_LONG;
        }
        out[used++] = (char)byte;
    }
    out[used] = '\0';
    return SPAN_DECODED;
}

bool span_is(struct span span, const char *text) {
    return span.length == strlen(text) && memcmp(span.text, text, span.length) == 0;
}

struct span span_cut(struct span *rest, char separator) {
    const char *end = memchr(rest->text, separator, rest->length);
    struct span first = {rest->text, end != nullptr ? (size_t)(end - rest->text) : rest->length};
    size_t used = first.length + (end != nullptr);
    *rest = (struct span){rest->text + used, rest->length - used};
    return first;
}

bool span_cut_whole(struct span *rest, char separator, uint64_t max, uint64_t *number) {
    struct span part = span_cut(rest, separator);
    return parse_whole(part.text, part.length, max, number);
}
