#include "net/origin.h"

#include "base/parse.h"

#include <arpa/inet.h>
#include <ctype.h>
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

static bool is_in_name(char c) {
    return isalnum((unsigned char)c) || c == '.' || c == '_' || c == '-';
}

/* The length of the name or address at the start; 0 if there is none. */
static size_t host_size(const char *text, size_t size) {
    const char *bracket = memchr(text, ']', size);
    if (bracket != NULL && text[0] == '[' && bracket - text <= INET6_ADDRSTRLEN) {
        char address[INET6_ADDRSTRLEN] = "";
        struct in6_addr parsed;
        memcpy(address, text + 1, (size_t)(bracket - text - 1));
        return inet_pton(AF_INET6, address, &parsed) == 1 ? (size_t)(bracket - text + 1) : 0;
    }
    size_t length = 0;
    while (length < size && is_in_name(text[length])) {
        length++;
    }
    return length <= RESOLVER_HOST_MAX ? length : 0;
}

bool origin_parse(struct origin *origin, const char *text, size_t size, bool tls, uint16_t port,
                  struct error *error) {
    uint64_t number = port;
    size -= size > 0 && text[size - 1] == '/';
    size_t host = host_size(text, size);
    if (memchr(text, '/', size) != NULL) {
        error_set(error, "has a path after the host; remove it");
        return false;
    }
    if (host == 0 || (host < size && text[host] != ':')) {
        error_set(error, "has a missing or invalid host; use a name, an IPv4 address, or an IPv6 "
                         "address in brackets");
        return false;
    }
    if (host < size &&
        (!parse_whole(text + host + 1, size - host - 1, UINT16_MAX, &number) || number == 0)) {
        error_set(error,
                  "has an invalid port; use 1 to 65535, and put an IPv6 address in brackets");
        return false;
    }
    origin->tls = tls;
    (void)snprintf(origin->text, sizeof origin->text, "%s://%.*s:%u", tls ? "https" : "http",
                   (int)host, text, (unsigned)number);
    return true;
}
