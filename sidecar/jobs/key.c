#include "jobs/key.h"

#include "base/parse.h"
#include "base/sha256.h"

#include <assert.h>
#include <openssl/evp.h>
#include <string.h>

constexpr int HASH_BYTES = JOB_HASH_LENGTH / 2;
#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

static bool is_own_key(const char *name) {
    size_t length = strlen(name);
    return length <= JOB_KEY_MAX && strspn(name, ALPHANUMERIC) > 0 &&
           strspn(name, ALPHANUMERIC "._-") == length;
}

static void hash_name(const char *name, char hash[JOB_HASH_LENGTH + 1]) {
    unsigned char digest[SHA256_BYTES];
    sha256_of_name(name, digest);
    hash[0] = '_';
    format_hex(digest, HASH_BYTES, hash + 1);
}

void job_key(const char *name, char key[JOB_KEY_MAX + 1]) {
    assert(job_name_is_valid(name));
    if (is_own_key(name)) {
        memcpy(key, name, strlen(name) + 1);
    } else {
        hash_name(name, key);
    }
}

bool job_key_is_hash(const char *key) {
    unsigned char bytes[HASH_BYTES];
    return key[0] == '_' && parse_hex(key + 1, strlen(key + 1), bytes, sizeof bytes);
}

bool job_key_is_valid(const char *key) {
    return is_own_key(key) || job_key_is_hash(key);
}

void job_key_hash(const char *key, char hash[JOB_HASH_LENGTH + 1]) {
    if (job_key_is_hash(key)) {
        memcpy(hash, key, JOB_HASH_LENGTH + 1);
    } else {
        hash_name(key, hash);
    }
}

/* Base64, because a record is ASCII, and 200 percent-encoded bytes would not fit. */
void job_name_format(const char *name, char text[STORE_RECORD_TEXT_MAX + 1]) {
    assert(job_name_is_valid(name));
    EVP_EncodeBlock((unsigned char *)text, (const unsigned char *)name, (int)strlen(name));
}

bool job_name_parse(const char *text, const char *key, char name[JOB_NAME_MAX + 1]) {
    char decoded[STORE_RECORD_TEXT_MAX + 1] = "";
    char its_key[JOB_KEY_MAX + 1];
    size_t length = strlen(text);
    if (length > STORE_RECORD_TEXT_MAX ||
        EVP_DecodeBlock((unsigned char *)decoded, (const unsigned char *)text, (int)length) < 0 ||
        !job_name_is_valid(decoded)) {
        return false;
    }
    job_key(decoded, its_key);
    if (strcmp(its_key, key) != 0) {
        return false;
    }
    memcpy(name, decoded, strlen(decoded) + 1);
    return true;
}
