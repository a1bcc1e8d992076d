/* A job's record in the store. An accepted one must be within its bounds, and survive as text. */
#include "jobs/claim.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

/* The rule must cope with it, and write only what can be read again. */
static void apply_rule(const struct job_record *record) {
    struct recovery recovery = {};
    struct job_call call = {.id = "1", .at_ms = 1800000000000, .period_ms = 60000};
    char text[STORE_RECORD_TEXT_MAX + 1];
    int64_t until_ns;
    recovery_remember(&recovery, record, 1, NS_PER_S);
    job_decide(&recovery, &call, NS_PER_S, NS_PER_S, call.at_ms, &until_ns);
    struct job_record next[] = {job_start(&recovery, &call, "a", 1, NS_PER_S, 0, call.at_ms),
                                job_forgotten(record, call.at_ms)};
    for (size_t i = 0; i < 2; i++) {
        job_record_format(&next[i], text);
        require(job_record_parse(text, &next[i]) && job_is_newer(&next[i], record));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct job_record record, again;
    char written[STORE_RECORD_TEXT_MAX + 1];
    char *text = malloc(size + 1);
    require(text != nullptr);
    memcpy(text, data, size);
    text[size] = '\0';
    if (job_record_parse(text, &record)) {
        require(record.token > 0 && record.token <= TOKEN_MAX && record.state <= JOB_VOID);
        require(record.id[0] != '\0' && strlen(record.id) <= JOB_ID_DIGITS);
        require(record.holder[0] != '\0' && strlen(record.holder) <= IDENTITY_MAX);
        job_record_format(&record, written);
        require(job_record_parse(written, &again) && memcmp(&again, &record, sizeof record) == 0);
        if (job_record_flaw(&record) == nullptr) {
            apply_rule(&record);
        }
    }
    free(text);
    return 0;
}
