#include "base/secret.h"

#include "base/text.h"

#include <assert.h>
#include <string.h>
#include <strings.h>

#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-%"

/* --- Names of secrets ------------------------------------------------------------------------- */

bool secret_names_password(const char *text) {
    static const char *const keys[] = {"password", "passwd", "pwd"};
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
        const char *at = text;
        while ((at = strcasestr(at, keys[i])) != nullptr) {
            at += strlen(keys[i]);
            if (*at == '=' || strncasecmp(at, "%3D", 3) == 0) {
                return true;
            }
        }
    }
    return false;
}

static bool has_ending(const char *name, size_t length, const char *const *endings) {
    for (; *endings != nullptr; endings++) {
        size_t size = strlen(*endings);
        if (length >= size && strncasecmp(name + length - size, *endings, size) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_name_of_secret(const char *name, size_t length) {
    static const char *const endings[] = {"password", "passwd",  "passphrase", "pass",
                                          "pwd",      "secret",  "token",      "auth",
                                          "apikey",   "api_key", nullptr};
    if (length > 1 && memchr(name, '%', length) != nullptr) {
        return true; /* percent-encoding may spell any of these, but the % in "<%= x %>" doesn't */
    }
    if (length == strlen("require_auth") && strncmp(name, "require_auth", length) == 0) {
        return false; /* it lists methods */
    }
    return has_ending(name, length, endings);
}

/* A store's URL needs the shorter list, because its "sslkey" is only the path of a file. */
static bool is_name_of_http_secret(const char *name, size_t length) {
    static const char *const endings[] = {"key", "sig", "signature", "jwt", nullptr};
    return is_name_of_secret(name, length) || has_ending(name, length, endings);
}

/* Returns the first NAME=VALUE or --NAME VALUE with such a name, or NULL. */
static const char *find_setting(const char *text, bool (*matches)(const char *, size_t)) {
    while (*text != '\0') {
        size_t length = strspn(text, NAME_LETTERS);
        const char *end = text + length;
        bool is_option = strncmp(text, "--", 2) == 0 && *end != '\0';
        if ((is_option || end[strspn(end, " \t[]")] == '=') && matches(text, length)) {
            return text;
        }
        text = end + strcspn(end, NAME_LETTERS);
    }
    return nullptr;
}

bool secret_is_named(const char *text) {
    return find_setting(text, is_name_of_secret) != nullptr;
}

/* --- Arguments and values --------------------------------------------------------------------- */

/* People pass a PEM file's content for its path, also in base64, as a Kubernetes Secret has it. */
static bool may_be_private_key(const char *text) {
    static const char begin_in_base64[] = "LS0tLS1CRUdJT";
    return strstr(text, "PRIVATE KEY") != nullptr || strstr(text, begin_in_base64) != nullptr;
}

bool secret_in_value(const char *text) {
    const char *colon = strchr(text, ':');
    return (colon != nullptr && strchr(colon, '@') != nullptr) ||
           (strstr(text, "://") != nullptr && strpbrk(text, "@=") != nullptr) ||
           secret_names_password(text) || find_setting(text, is_name_of_http_secret) != nullptr ||
           may_be_private_key(text);
}

const char *secret_quote(const char *text, char *out, size_t size) {
    assert(size >= sizeof SECRET_HIDDEN);
    return secret_in_value(text) ? memcpy(out, SECRET_HIDDEN, sizeof SECRET_HIDDEN)
                                 : text_quote(text, out, size);
}

bool secret_in_stray_argument(const char *text) {
    return strpbrk(text, "@=:") != nullptr || secret_in_value(text);
}

bool secret_in_place_of_path(const char *text) {
    return text[0] != '/' && strncmp(text, "./", 2) != 0 && strncmp(text, "../", 3) != 0;
}

/* --- URLs ------------------------------------------------------------------------------------- */

/* Some stores take the name in NAME@HOST for the password, but none does in NAME:@HOST. */
static bool may_have_store_password(const char *url) {
    const char *at = strrchr(url, '@');
    const char *slashes = strstr(url, "://");
    if (at == nullptr || slashes == nullptr) {
        return at != nullptr;
    }
    const char *user = slashes + strlen("://");
    const char *end = user + strspn(user, NAME_LETTERS ".");
    return *end != ':' || end + 1 != at;
}

/* A text with " -" is a pasted command line, where any option may have a password as its value. */
bool secret_in_store_url(const char *url) {
    return may_have_store_password(url) || strstr(url, " -") != nullptr ||
           strstr(url, "options=") != nullptr || secret_is_named(url);
}

size_t secret_visible_length(const char *url) {
    if (strchr(url, '@') != nullptr || may_be_private_key(url)) {
        return 0;
    }
    const char *setting = find_setting(url, is_name_of_http_secret);
    const char *query = strchr(url, '?');
    if (setting == nullptr) {
        return query != nullptr && secret_names_password(query) ? (size_t)(query + 1 - url)
                                                                : strlen(url);
    }
    return (size_t)((query != nullptr && query < setting ? query + 1 : setting) - url);
}

const char *secret_show_url(const char *url, char out[SECRET_URL_BYTES]) {
    size_t length = secret_visible_length(url);
    text_format(out, SECRET_URL_BYTES, "%.*s%s", (int)length, url,
                url[length] != '\0' ? SECRET_HIDDEN : "");
    return out;
}
