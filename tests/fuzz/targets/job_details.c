/* A job's history, the spelling of its name, and a page of the list, as found in the store. */
#include "jobs/history.h"
#include "jobs/index.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

/* Merging what was written must change nothing, or a sidecar would write it for ever. */
static void check_history(const char *text, size_t room) {
    struct job_history history, stored;
    char written[STORE_RECORD_TEXT_MAX + 1], again[STORE_RECORD_TEXT_MAX + 1];
    if (!job_history_parse(text, &history)) {
        return;
    }
    job_history_format(&history, room, written);
    require(strlen(written) <= room && job_history_parse(written, &stored));
    require((stored.count > 0) == (history.count > 0));
    job_history_merge(&history, &stored);
    job_history_format(&history, room, again);
    require(strcmp(written, again) == 0);
}

static void check_name(const char *text) {
    char key[JOB_KEY_MAX + 1], name[JOB_NAME_MAX + 1], written[STORE_RECORD_TEXT_MAX + 1];
    job_key("emails:send", key);
    require(!job_name_parse(text, key, name) || strcmp(name, "emails:send") == 0);
    if (job_name_is_valid(text)) {
        job_key(text, key);
        job_name_format(text, written);
        require(job_key_is_valid(key) && store_record_text_is_valid(written, strlen(written)));
        require(job_name_parse(written, key, name) && strcmp(name, text) == 0);
    }
}

static void check_page(const char *text) {
    char key[JOB_KEY_MAX + 1], written[STORE_RECORD_TEXT_MAX + 1];
    for (struct span rest = span_of(text); job_index_next(&rest, key);) {
        require(!job_key_is_valid(key) ||
                (job_index_remove(text, key, written) && strlen(written) < strlen(text)));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    char *text = malloc(size + 1);
    require(text != nullptr);
    memcpy(text, data, size);
    text[size] = '\0';
    check_history(text, JOB_HISTORY_ROOM_MIN);
    check_history(text, STORE_RECORD_TEXT_MAX);
    check_name(text);
    check_page(text);
    free(text);
    return 0;
}
