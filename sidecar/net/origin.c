#include "net/origin.h"

#include "base/authority.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

bool origin_skip_scheme(const char **text, bool *tls) {
    bool https = strncasecmp(*text, "https://", 8) == 0;
    if (!https && strncasecmp(*text, "http://", 7) != 0) {
        return false;
    }
    *text += https ? 8 : 7;
    *tls = https;
    return true;
}

bool origin_parse(struct origin *origin, const char *text, size_t size, bool tls, uint16_t port,
                  struct error *error) {
    struct authority_host host;
    unsigned char address[16];
    size -= size > 0 && text[size - 1] == '/';
    enum authority_result result = authority_parse_host((struct span){text, size}, port, &host);
    if (memchr(text, '/', size) != nullptr) {
        error_set(error, "has a path after the host; remove it");
        return false;
    }
    if ((result != AUTHORITY_VALID && result != AUTHORITY_BAD_PORT) ||
        host.name.length > RESOLVER_HOST_MAX ||
        (host.brackets && !authority_ip_address(&host, address))) {
        error_set(error, "has a missing or invalid host; use a name, an IPv4 address, or an IPv6 "
                         "address in brackets");
        return false;
    }
    if (result == AUTHORITY_BAD_PORT || host.port == 0) {
        error_set(error,
                  "has an invalid port; use 1 to 65535, and put an IPv6 address in brackets");
        return false;
    }
    origin->tls = tls;
    snprintf(origin->text, sizeof origin->text, "%s://%.*s:%u", tls ? "https" : "http",
             (int)host.name.length + (host.brackets ? 2 : 0), text, (unsigned)host.port);
    return true;
}
