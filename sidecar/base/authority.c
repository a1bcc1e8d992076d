#include "base/authority.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <string.h>

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_"
#define IPV6_CHARACTERS "0123456789abcdefABCDEF:."

/* What precedes the first `c`; all of it if there is none. */
static struct span before(struct span span, char c) {
    const char *found = memchr(span.text, c, span.length);
    return (struct span){span.text, found != nullptr ? (size_t)(found - span.text) : span.length};
}

/* What follows the first `c`; nothing if there is none. */
static struct span after(struct span span, char c) {
    size_t skipped = span_has(span, c) ? before(span, c).length + 1 : span.length;
    return (struct span){span.text + skipped, span.length - skipped};
}

static bool has_only(struct span span, const char *characters) {
    for (size_t i = 0; i < span.length; i++) {
        if (span.text[i] == '\0' || strchr(characters, span.text[i]) == nullptr) {
            return false;
        }
    }
    return true;
}

static bool looks_like_ipv6(struct span text) {
    return span_has(text, ':') && has_only(before(text, '%'), IPV6_CHARACTERS);
}

/* Parses what follows the host. */
static enum authority_result parse_port(struct span rest, struct authority_host *host) {
    uint64_t port;
    if (rest.length == 0) {
        return AUTHORITY_VALID;
    }
    if (rest.text[0] != ':' || !parse_whole(rest.text + 1, rest.length - 1, UINT32_MAX, &port)) {
        return AUTHORITY_BAD_PORT;
    }
    host->port = (uint16_t)port;
    host->port_digits = rest.length - 1;
    return port <= UINT16_MAX ? AUTHORITY_VALID : AUTHORITY_BAD_PORT;
}

enum authority_result authority_parse_host(struct span text, uint16_t default_port,
                                           struct authority_host *host) {
    *host = (struct authority_host){.name = before(text, ':'), .port = default_port};
    if (text.length > 0 && text.text[0] == '[') {
        host->brackets = true;
        host->name = before(after(text, '['), ']');
        bool valid = span_has(text, ']') && looks_like_ipv6(host->name);
        return valid ? parse_port(after(text, ']'), host) : AUTHORITY_BAD_IPV6;
    }
    if (looks_like_ipv6(text) && span_has(after(text, ':'), ':')) {
        return AUTHORITY_BAD_IPV6;
    }
    if (!has_only(host->name, NAME_CHARACTERS)) {
        return AUTHORITY_BAD_NAME;
    }
    struct span rest = {text.text + host->name.length, text.length - host->name.length};
    enum authority_result result = parse_port(rest, host);
    bool port_too_high = result == AUTHORITY_BAD_PORT && host->port_digits > 0;
    return !port_too_high && host->name.length == 0 ? AUTHORITY_NO_HOST : result;
}

bool authority_ip_address(const struct authority_host *host, unsigned char bytes[16]) {
    char text[INET6_ADDRSTRLEN] = "";
    if (host->name.length >= sizeof text) {
        return false;
    }
    memcpy(text, host->name.text, host->name.length);
    return inet_pton(host->brackets ? AF_INET6 : AF_INET, text, bytes) == 1;
}

bool authority_is_loopback(const struct authority_host *host) {
    unsigned char bytes[16];
    return authority_ip_address(host, bytes) &&
           (host->brackets ? memcmp(bytes, in6addr_loopback.s6_addr, sizeof bytes) == 0
                           : bytes[0] == IN_LOOPBACKNET);
}
