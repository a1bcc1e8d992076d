#ifndef GAVEL_BASE_AUTHORITY_H
#define GAVEL_BASE_AUTHORITY_H

#include "base/parse.h"

#include <stddef.h>
#include <stdint.h>

/* Parses "HOST:PORT", in URLs and addresses. Callers add their own limits and messages. libc only,
 * re-entrant. */

constexpr int AUTHORITY_PORT_DIGITS_MAX = 5;

struct authority_host {
    struct span name; /* without brackets */
    bool brackets;
    uint16_t port;      /* may be 0 */
    size_t port_digits; /* 0: no number follows the host */
};

enum authority_result {
    AUTHORITY_VALID,
    AUTHORITY_NO_HOST, /* the port is valid if it has digits */
    AUTHORITY_BAD_NAME,
    AUTHORITY_BAD_IPV6, /* an IPv6 address without brackets, or something else in them */
    AUTHORITY_BAD_PORT, /* or other text after the host */
};

/* Parses "HOST[:PORT]". Of an IPv6 address it checks only the characters, and allows a zone. */
enum authority_result authority_parse_host(struct span text, uint16_t default_port,
                                           struct authority_host *host);
/* Whether the host is exactly an IP address. Writes its 4 bytes, or 16 if it has brackets. */
[[nodiscard]] bool authority_ip_address(const struct authority_host *host, unsigned char bytes[16]);
/* Whether the host is 127.x.x.x or ::1. */
[[nodiscard]] bool authority_is_loopback(const struct authority_host *host);

#endif
