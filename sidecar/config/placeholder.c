#include "config/placeholder.h"

#include <ctype.h>
#include <string.h>

/* Longer forms come first. */
static const struct {
    const char *open, *close;
    bool word; /* only a name may be inside, because the signs also have other uses */
} pairs[] = {
    {"{{", "}}", false}, {"${", "}", false},  {"#{", "}", false}, {"%{", "}", false},
    {"<%", "%>", false}, {"{%", "%}", false}, {"%(", ")", false}, {"{", "}", false},
    {"<", ">", false},   {"[[", "]]", false}, {"[", "]", true},   {"$[", "]", true},
    {"%", "%", true},    {"@", "@", true},    {"__", "__", true},
};

static bool is_word(char c) {
    return isalnum((unsigned char)c) || c == '_' || c == '-' || c == '.';
}

static size_t word_length(const char *text) {
    size_t length = 0;
    while (isalpha((unsigned char)text[0]) && is_word(text[length])) {
        length++;
    }
    return length;
}

static bool has_letter(const char *text, size_t length) {
    while (length > 0 && !isalpha((unsigned char)text[length - 1])) {
        length--;
    }
    return length > 0;
}

/* Returns the length of the placeholder at `text` that has a sign at both ends, or 0. `in_word`: a
 * letter or digit comes before it, as in a__b__c. */
static size_t pair_length(const char *text, bool in_word) {
    for (size_t i = 0; i < sizeof pairs / sizeof pairs[0]; i++) {
        size_t open = strlen(pairs[i].open);
        const char *inside = text + open;
        const char *end =
            strncmp(text, pairs[i].open, open) == 0 ? strstr(inside, pairs[i].close) : nullptr;
        size_t length = end != nullptr ? (size_t)(end - inside) : 0;
        bool valid = end != nullptr && (!pairs[i].word || word_length(inside) >= length);
        if (has_letter(inside, length) && valid && !(in_word && text[0] == '_')) {
            return open + length + strlen(pairs[i].close);
        }
    }
    return 0;
}

/* The same for $HOSTNAME and for %i, unlike the %2F of a URL and the zone in fe80::1%eth0. */
static size_t prefix_length(const char *text) {
    if (text[0] == '$') {
        size_t length = text[1] == '_' ? 1 + word_length(text + 2) : word_length(text + 1);
        return length > 0 ? length + 1 : 0;
    }
    return text[0] == '%' && isalpha((unsigned char)text[1]) && !isalnum((unsigned char)text[2])
               ? 2
               : 0;
}

struct span placeholder_find(const char *text) {
    bool in_word = false;
    for (; *text != '\0'; text++) {
        size_t length = pair_length(text, in_word);
        length = length > 0 ? length : prefix_length(text);
        if (length > 0) {
            return (struct span){text, length};
        }
        in_word = isalnum((unsigned char)*text) != 0;
    }
    return (struct span){text, 0};
}
