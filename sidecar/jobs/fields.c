#include "jobs/fields.h"

#include "base/parse.h"

#include <string.h>

/* Moves *at past the next word. Returns its length, 0 if there is none. */
static size_t next_word(const char **at, const char **word) {
    *word = *at;
    size_t length = strcspn(*at, " ");
    *at += length;
    *at += **at == ' ' ? 1 : 0;
    return length;
}

bool fields_number(const char **at, uint64_t most, uint64_t *number) {
    const char *word;
    size_t length = next_word(at, &word);
    return parse_whole(word, length, most, number);
}

bool fields_time(const char **at, int64_t *time_ms) {
    uint64_t number;
    if (!fields_number(at, FIELDS_TIME_MAX_MS, &number)) {
        return false;
    }
    *time_ms = (int64_t)number;
    return true;
}

bool fields_text(const char **at, char *text, size_t size) {
    const char *word;
    size_t length = next_word(at, &word);
    if (length == 0 || length >= size) {
        return false;
    }
    memcpy(text, word, length);
    text[length] = '\0';
    return true;
}
