#include "config/app_check.h"

#include "base/authority.h"

#include <string.h>

static bool is_this_host(const struct authority_host *host) {
    return host->brackets ? span_is(host->name, "::1")
                          : span_is(host->name, "localhost") || authority_is_loopback(host);
}

static bool is_allowed(const char *url) {
    static const char scheme[] = "http://";
    for (const char *at = url; *at != '\0'; at++) {
        if (*at <= ' ' || *at >= 0x7F || *at == '#') {
            return false;
        }
    }
    if (strncmp(url, scheme, sizeof scheme - 1) != 0) {
        return false;
    }
    const char *text = url + sizeof scheme - 1;
    struct span authority = {text, strcspn(text, "/")};
    struct authority_host host;
    return authority_parse_host(authority, 80, &host) == AUTHORITY_VALID && host.port != 0 &&
           is_this_host(&host) && strlen(text + authority.length) <= APP_CHECK_PATH_MAX;
}

bool app_check_allows(const char *url, struct error *error) {
    if (is_allowed(url)) {
        return true;
    }
    error_set(error,
              "is not the URL of an application on this host. Use a URL like "
              "http://localhost:8080/healthz, with localhost, 127.0.0.1 or [::1] and a path of "
              "at most %d bytes",
              APP_CHECK_PATH_MAX);
    return false;
}
