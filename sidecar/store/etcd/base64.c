#include "store/etcd/base64.h"

#include "base/memory.h"

#include <assert.h>
#include <openssl/evp.h>
#include <stdlib.h>
#include <string.h>

constexpr size_t BASE64_MAX = (size_t)ETCD_VALUE_MAX / 3 * 4;

json_t *etcd_encode_bytes(const char *bytes, size_t size) {
    unsigned char *base64 = memory_grow(nullptr, size / 3 + 2, 4);
    EVP_EncodeBlock(base64, (const unsigned char *)bytes, (int)size);
    json_t *text = json_string((const char *)base64);
    free(base64);
    return text;
}

json_t *etcd_encode(const char *text) {
    assert(strlen(text) < ETCD_VALUE_MAX);
    return etcd_encode_bytes(text, strlen(text));
}

/* Returns the length; negative: it is not base64. */
static int decode(const char *base64, size_t size, char *bytes) {
    int length = EVP_DecodeBlock((unsigned char *)bytes, (const unsigned char *)base64, (int)size);
    for (; size > 0 && base64[size - 1] == '='; size--) {
        length--; /* OpenSSL counts the padding */
    }
    return length;
}

json_t *etcd_decode_bytes(const char *base64) {
    size_t size = strlen(base64);
    char *bytes = memory_grow(nullptr, size + 1, 1);
    int length = decode(base64, size, bytes);
    json_t *text = length >= 0 ? json_stringn_nocheck(bytes, (size_t)length) : nullptr;
    free(bytes);
    return text;
}

size_t etcd_decode(const char *base64, char text[ETCD_VALUE_MAX]) {
    size_t size = strlen(base64);
    int length = size < BASE64_MAX ? decode(base64, size, text) : -1;
    if (length < 0) {
        text[0] = '\a';
        length = 1;
    }
    text[length] = '\0';
    return (size_t)length;
}
