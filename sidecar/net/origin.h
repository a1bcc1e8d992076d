#ifndef GAVEL_NET_ORIGIN_H
#define GAVEL_NET_ORIGIN_H

#include "base/error.h"
#include "net/resolver.h"

/* The start of an HTTP URL: "https://HOST:PORT". */
struct origin {
    bool tls;
    char text[sizeof "https://[]:65535" + RESOLVER_HOST_MAX];
};

/* If the text starts with http:// or https://, moves past that and sets *tls. */
[[nodiscard]] bool origin_skip_scheme(const char **text, bool *tls);

/* Parses "HOST[:PORT][/]". `port` is the default. On failure, `error` quotes none of the text,
 * which may be a misplaced password. */
[[nodiscard]] bool origin_parse(struct origin *origin, const char *text, size_t size, bool tls,
                                uint16_t port, struct error *error);

#endif
