#include "jobs/fields.h"

#include <string.h>

bool fields_number(struct span *rest, uint64_t max, uint64_t *number) {
    return span_cut_whole(rest, ' ', max, number);
}

bool fields_time(struct span *rest, int64_t *time_ms) {
    uint64_t number;
    if (!fields_number(rest, FIELDS_TIME_MAX_MS, &number)) {
        return false;
    }
    *time_ms = (int64_t)number;
    return true;
}

bool fields_text(struct span *rest, char *text, size_t size) {
    struct span field = span_cut(rest, ' ');
    if (field.length == 0 || field.length >= size) {
        return false;
    }
    memcpy(text, field.text, field.length);
    text[field.length] = '\0';
    return true;
}
