#include "config/names.h"

#include <stddef.h>
#include <string.h>

constexpr int NAME_LENGTH_MAX = 100;
constexpr int IDENTITY_LENGTH_MAX = 128;

static bool is_letter_or_digit(char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
}

bool name_is_valid(const char *text) {
    size_t length = 0;
    for (; text[length] != '\0'; length++) {
        char c = text[length];
        bool punctuation = length > 0 && (c == '.' || c == '_' || c == '-');
        if (length == NAME_LENGTH_MAX || !(is_letter_or_digit(c) || punctuation)) {
            return false;
        }
    }
    return length > 0;
}

bool name_is_identity(const char *text) {
    size_t length = 0;
    for (; text[length] != '\0'; length++) {
        char c = text[length];
        if (length == IDENTITY_LENGTH_MAX || c <= ' ' || c > '~' || c == '"' || c == '\'' ||
            c == '`') {
            return false;
        }
    }
    return length > 0 && strcmp(text, "-") != 0 && strcmp(text, "?") != 0;
}
