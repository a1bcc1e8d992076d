#include "store/etcd/url.h"

#include "store/url.h"
#include "store/url_text.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#define SCHEME "etcd:"
constexpr int DEFAULT_PORT = 2379;
#define DEFAULT_PREFIX "gavel/"

bool etcd_url_claims(const char *text) {
    return strncasecmp(text, SCHEME, strlen(SCHEME)) == 0;
}

static bool decode(struct span part, char *out, const char *what, struct error *error) {
    if (span_decode(part, out, ETCD_TEXT_MAX + 1) != SPAN_DECODED) {
        error_set(error, "has an invalid %s; use at most %d bytes, and write %% as %%25", what,
                  ETCD_TEXT_MAX);
        return false;
    }
    return true;
}

static bool parse_login(const struct url *parts, struct etcd_url *url, struct error *error) {
    if (strchr(parts->hosts.text, '@') != nullptr ||
        (parts->has_login && parts->user.length == 0)) {
        error_set(error, "has a misplaced @; write USER:PASSWORD@ once, before the first host, and "
                         "percent-encode any @ / ? or , in them");
        return false;
    }
    return decode(parts->user, url->user, "user", error) &&
           decode(parts->password, url->password, "password", error);
}

/* Each endpoint may be a URL of its own, so this reads on to the ? or the end. */
static bool parse_endpoints(const char *at, bool tls, struct etcd_url *url, struct error *error) {
    for (;; at++) {
        bool own_tls = tls;
        if (origin_skip_scheme(&at, &own_tls) && own_tls != tls) {
            error_set(error, "mixes plain HTTP and TLS; use etcd://HOST,HOST or "
                             "etcd:https://HOST,https://HOST");
            return false;
        }
        if (url->count == ETCD_ENDPOINTS_MAX) {
            error_set(error, "has too many endpoints; use at most %d", ETCD_ENDPOINTS_MAX);
            return false;
        }
        size_t size = strcspn(at, ",?");
        if (size > 0 && memchr(at, '/', size - 1) != nullptr) {
            error_set(error, "has a path, or a second etcd://; use etcd://HOST,HOST?prefix=PREFIX");
            return false;
        }
        if (!origin_parse(&url->endpoints[url->count++], at, size, tls, DEFAULT_PORT, error)) {
            return false;
        }
        at += size;
        if (*at != ',') {
            return true;
        }
    }
}

static bool parse_query(const char *query, struct etcd_url *url, struct error *error) {
    struct url_parameter parameter;
    for (int count = 0; url_parameter_next(&query, &parameter); count++) {
        if (!url_word_is(parameter.name, "prefix") || count > 0) {
            error_set(error, "has an unknown or repeated parameter; the only one is ?prefix=");
            return false;
        }
        if (!decode(parameter.value, url->prefix, "prefix", error)) {
            return false;
        }
    }
    size_t length = 0;
    while (isgraph((unsigned char)url->prefix[length])) {
        length++;
    }
    if (length == 0 || url->prefix[length] != '\0') {
        error_set(error, "has an invalid prefix; use printable ASCII without spaces, as in "
                         "?prefix=team/gavel/");
        return false;
    }
    if (url->prefix[length - 1] != '/') {
        memcpy(url->prefix + length, "/", 2);
    }
    return true;
}

/* Whether endpoints follow "etcd:" directly. In "etcd:2379" that word is a host, and in
 * "etcd:PASSWORD@HOST" a user. */
static bool is_bare_list(const char *text) {
    char after_digits = text[strspn(text, "0123456789")];
    bool is_port = after_digits == '\0' || strchr(",/? ", after_digits) != nullptr;
    return !is_port && strchr(text, '@') == nullptr && strpbrk(text, ":,") != nullptr;
}

bool etcd_url_parse(const char *text, struct etcd_url *url, struct error *error) {
    assert(etcd_url_claims(text));
    const char *at = text + strlen(SCHEME);
    bool tls = false;
    *url = (struct etcd_url){.prefix = DEFAULT_PREFIX};
    bool slashes = strncmp(at, "//", 2) == 0;
    at += slashes ? 2 : 0;
    /* In etcd://http://x@HOST, http may be a user and //x a password, which must not be shown. */
    bool may_have_scheme = !slashes || strchr(at, '@') == nullptr;
    if (may_have_scheme && !origin_skip_scheme(&at, &tls) && !slashes && !is_bare_list(at)) {
        error_set(error, "names no endpoint; use etcd://HOST:2379, or etcd:https://HOST:2379");
        return false;
    }
    struct url parts = url_split(at, "/?,");
    return parse_login(&parts, url, error) && parse_endpoints(parts.hosts.text, tls, url, error) &&
           parse_query(parts.query, url, error);
}

static void show(const struct etcd_url *url, struct url_text *text) {
    const char *host = url->endpoints[0].text;
    bool tls = false;
    (void)origin_skip_scheme(&host, &tls);
    url_text_add(text, SCHEME "%s://", tls ? "https" : "http");
    url_text_add_login(text, url->user, url->password[0] != '\0');
    url_text_add(text, "%s", host);
    for (size_t i = 1; i < url->count; i++) {
        url_text_add(text, ",%s", url->endpoints[i].text);
    }
    if (strcmp(url->prefix, DEFAULT_PREFIX) != 0) {
        url_text_add(text, "?prefix=");
        url_text_add_encoded(text, url->prefix);
    }
}

bool etcd_url_describe(const char *text, struct store_url *parsed, struct error *error) {
    struct etcd_url url;
    bool valid = etcd_url_parse(text, &url, error);
    if (valid) {
        show(&url, &(struct url_text){.out = parsed->shown, .size = sizeof parsed->shown});
        parsed->tls = url.endpoints[0].tls;
        parsed->user = url.user[0] != '\0';
        parsed->password = url.password[0] != '\0';
    }
    explicit_bzero(url.password, sizeof url.password);
    return valid;
}
