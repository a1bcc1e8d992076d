#include "jobs/index.h"

#include <stdio.h>
#include <string.h>

bool job_index_next(struct span *rest, char key[JOB_KEY_MAX + 1]) {
    while (rest->length > 0) {
        if (fields_text(rest, key, JOB_KEY_MAX + 1)) { /* a later version may allow longer keys */
            return true;
        }
    }
    return false;
}

bool job_index_add(const char *page, const char *key, char text[STORE_RECORD_TEXT_MAX + 1]) {
    int length = snprintf(text, STORE_RECORD_TEXT_MAX + 1, "%s%s%s", page != nullptr ? page : "",
                          page != nullptr && page[0] != '\0' ? " " : "", key);
    return length <= STORE_RECORD_TEXT_MAX;
}

bool job_index_remove(const char *page, const char *key, char text[STORE_RECORD_TEXT_MAX + 1]) {
    size_t wanted = strlen(key);
    size_t length;
    for (const char *at = page; *at != '\0'; at += length + strspn(at + length, " ")) {
        length = strcspn(at, " ");
        if (length == wanted && memcmp(at, key, length) == 0) {
            const char *rest = at + length + strspn(at + length, " ");
            size_t before = (size_t)(at - page);
            before -= *rest == '\0' && before > 0 ? 1 : 0; /* the space before the last key */
            snprintf(text, STORE_RECORD_TEXT_MAX + 1, "%.*s%s", (int)before, page, rest);
            return true;
        }
    }
    return false;
}
