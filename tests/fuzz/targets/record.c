/* The record file of the local store. An accepted record must be within its bounds and format back
 * to the same bytes; a refused one must have a reason. */
#include "store/local/record.h"

#include "election/election.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct record record;
    const char *why = nullptr;
    char *text = malloc(size > 0 ? size : 1); /* without a final NUL, like a file's content */
    require(text != nullptr);
    memcpy(text, data, size);
    if (!record_parse(text, size, &record, &why)) {
        require(why != nullptr && why[0] != '\0');
        free(text);
        return 0;
    }
    require(record.token >= 1 && record.token <= TOKEN_MAX);
    require(record.longest_ttl_ns >= 0 && record.longest_ttl_ns <= RECORD_TTL_MAX_NS);
    require(memchr(record.holder, '\0', sizeof record.holder) != nullptr);
    char again[RECORD_TEXT_MAX];
    require(record_format(&record, again) == size && memcmp(again, text, size) == 0);
    free(text);
    return 0;
}
