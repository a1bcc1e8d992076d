/* Input: a lock's name from a path, a line end, and a query. Whatever is accepted must be within
 * its bounds. */
#include "locks/http_query.h"

#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void check(const char *name, const char *query) {
    struct lock_query parsed;
    if (lock_query_parse(&parsed, name, query) != nullptr) {
        return;
    }
    require(parsed.name[0] == '\0' ? name[0] == '\0'
                                   : lock_name_is_valid(parsed.name, strlen(parsed.name)));
    require(name[0] == '\0' || strchr(name, '%') != nullptr || strcmp(name, parsed.name) == 0);
    require(strlen(parsed.id) <= LOCK_QUERY_ID_MAX && text_is_plain(parsed.id, strlen(parsed.id)));
    require(parsed.ttl_ns == 0 ||
            (parsed.ttl_ns >= LOCK_QUERY_TTL_MIN_NS && parsed.ttl_ns <= LOCK_QUERY_TIME_MAX_NS));
    require(parsed.wait_ns >= 0 && parsed.wait_ns <= LOCK_QUERY_TIME_MAX_NS);
    require(parsed.slots <= LOCK_SLOTS_MAX);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    char *text = strndup((const char *)data, size);
    require(text != nullptr);
    char *query = text;
    /* An exact-size copy, so that AddressSanitizer reports a read past its end. */
    char *name = strdup(strsep(&query, "\n"));
    require(name != nullptr);
    check(name, query);
    free(name);
    free(text);
    return 0;
}
