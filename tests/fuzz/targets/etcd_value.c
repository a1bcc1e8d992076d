/* The value of an election's key in etcd, as base64 and as text. A record must be within its
 * bounds, and format to the same bytes, because the next write compares them. */
#include "store/etcd/base64.h"
#include "store/kv/cas_text.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check(const char *text, size_t size) {
    struct cas_record record;
    char formatted[ETCD_VALUE_MAX], decoded[ETCD_VALUE_MAX];
    cas_text_parse(text, size, &record);
    assert(record.state != CAS_ABSENT && (record.state == CAS_FREE) == (size == 0));
    assert(record.token <= TOKEN_MAX && record.ttl_ns >= 0 && record.ttl_ns < INT64_MAX / 2);
    if (record.state != CAS_FOREIGN) {
        json_t *base64 = etcd_encode(cas_text_format(&record, formatted));
        size_t length = etcd_decode(json_string_value(base64), decoded);
        assert(length == size && memcmp(decoded, text, size) == 0);
        json_decref(base64);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    char text[ETCD_VALUE_MAX];
    char *base64 = strndup((const char *)data, size);
    assert(base64 != nullptr);
    check(text, etcd_decode(base64, text));
    free(base64);
    if (size < ETCD_VALUE_MAX) {
        check((const char *)data, size);
    }
    return 0;
}
