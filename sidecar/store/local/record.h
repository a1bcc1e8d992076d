#ifndef GAVEL_STORE_LOCAL_RECORD_H
#define GAVEL_STORE_LOCAL_RECORD_H

#include "election/reply.h"
#include "store/local/directory.h"

#include <stddef.h>

/*
 * What the store remembers about the last grant of one election. The file has exactly these lines:
 *
 *     gavel-record 1
 *     token 1796157414879
 *     clean 0
 *     longest_ttl_ns 10000000000
 *     nonce 000102030405060708090a0b0c0d0e0f
 *     written_ms 1796157414879
 *     holder pod-a
 *     end
 *
 * Numbers are decimal without leading zeros. Any other content proves nothing about older leases.
 */

constexpr int RECORD_TEXT_MAX = 512;
constexpr int64_t RECORD_TTL_MAX_NS = 3600 * NS_PER_S;

struct record {
    uint64_t token;         /* 1 to TOKEN_MAX */
    bool clean;             /* the clean mark: the holder of the grant has stopped */
    int64_t longest_ttl_ns; /* the longest ttl that may still be in use; at most an hour */
    unsigned char nonce[NONCE_BYTES];
    int64_t written_ms;            /* CLOCK_REALTIME of the grant, for display */
    char holder[IDENTITY_MAX + 1]; /* "?" if it is not displayable */
};

/* Returns the length of the text, which has no terminating NUL. */
size_t record_format(const struct record *record, char text[RECORD_TEXT_MAX]);
/* On false, `why` is a static string and the record is unchanged. */
[[nodiscard]] bool record_parse(const char *text, size_t length, struct record *record,
                                const char **why);

enum record_result {
    RECORD_READ,
    RECORD_MISSING,
    RECORD_INVALID, /* not a valid record; problem says why */
    RECORD_FAILED,  /* could not be read; problem is set */
};

/* record_read() and record_write() block. They are thread-safe. */
enum record_result record_read(const struct directory_files *files, struct record *record,
                               struct problem *problem);
/* Replaces the record atomically. On true it is durable. On false, problem is set, and the file
 * holds either the old or the new record. */
[[nodiscard]] bool record_write(const struct directory_files *files, const struct record *record,
                                struct problem *problem);

#endif
