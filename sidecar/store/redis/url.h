#ifndef GAVEL_STORE_REDIS_URL_H
#define GAVEL_STORE_REDIS_URL_H

#include "base/error.h"

#include <stddef.h>
#include <stdint.h>

/* Parses and formats Redis URLs. */

constexpr int REDIS_SECRET_MAX = 512; /* bytes of a user name or password */
constexpr int REDIS_HOST_MAX = 255;
constexpr int REDIS_MASTER_MAX = 128; /* characters of the master's name in Sentinel */
/* Those that Sentinel allows in that name. */
#define REDIS_MASTER_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"
constexpr int REDIS_SENTINELS_MAX = 16;

struct redis_endpoint {
    char host[REDIS_HOST_MAX + 1]; /* name or address, IPv6 without brackets */
    uint16_t port;
};

/* A parsed URL, percent-decoded. Contains secrets. */
struct redis_url {
    bool local;       /* Unix socket at `path` */
    bool tls;         /* for all connections, including Sentinels */
    bool skips_check; /* of the certificate, in other drivers */
    bool sentinel;    /* ask `sentinels` for `master`; else connect to `host` */
    char host[REDIS_HOST_MAX + 1];
    uint16_t port;
    char path[108];
    struct redis_endpoint sentinels[REDIS_SENTINELS_MAX];
    size_t sentinel_count;
    char master[REDIS_MASTER_MAX + 1];
    unsigned database;
    bool has_user;
    /* "redis://NAME@host", without a colon. It is a password, as redis-cli reads it, unless one is
     * given elsewhere. */
    bool has_only_user;
    bool has_password; /* and it is not empty */
    char user[REDIS_SECRET_MAX + 1];
    char password[REDIS_SECRET_MAX + 1];
};

/* Whether the scheme is redis:, rediss:, redis+unix:, redis+sentinel:, rediss+sentinel:, valkey: or
 * valkeys:, even if the rest is invalid. */
[[nodiscard]] bool redis_url_claims(const char *text);

/* On failure, returns false, and `error` has the problem and the fix. It never contains a part of
 * the URL, because with a missing delimiter any part may be the password. */
[[nodiscard]] bool redis_url_parse(const char *text, struct redis_url *url, struct error *error);

/* Puts the URL together again, without the password. A text that is too long ends in "...". */
void redis_url_show(const struct redis_url *url, char *text, size_t size);

#endif
