#ifndef GAVEL_STORE_ETCD_URL_H
#define GAVEL_STORE_ETCD_URL_H

#include "net/origin.h"
#include "store/store.h"

/* Parses the URLs of etcd. */

constexpr int ETCD_ENDPOINTS_MAX = 9;
constexpr int ETCD_TEXT_MAX = 255; /* bytes of a user, a password or a prefix */

/*
 * etcd://[USER:PASSWORD@]HOST[:PORT],HOST...[?prefix=PREFIX]
 * etcd:https://[USER:PASSWORD@]HOST[:PORT],https://HOST...[?prefix=PREFIX]
 */
struct etcd_url {
    struct origin endpoints[ETCD_ENDPOINTS_MAX]; /* all with TLS, or none */
    size_t count;
    char user[ETCD_TEXT_MAX + 1]; /* "": none */
    char password[ETCD_TEXT_MAX + 1];
    char prefix[ETCD_TEXT_MAX + 2]; /* ends in a slash */
};

[[nodiscard]] bool etcd_url_claims(const char *text);
/* `text` must be claimed. On failure, `error` quotes none of it. */
[[nodiscard]] bool etcd_url_parse(const char *text, struct etcd_url *url, struct error *error);
/* store_type.parse */
[[nodiscard]] bool etcd_url_describe(const char *text, struct store_url *parsed,
                                     struct error *error);

#endif
