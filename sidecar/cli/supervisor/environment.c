#include "cli/supervisor/environment.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-%"

static bool is_name_of_secret(const char *name, size_t length) {
    static const char *const endings[] = {"password", "passwd", "passphrase", "pass",   "pwd",
                                          "secret",   "token",  "auth",       "apikey", "api_key"};
    if (memchr(name, '%', length) != NULL) {
        return true; /* percent-encoding may spell any of these */
    }
    if (length == strlen("require_auth") && strncmp(name, "require_auth", length) == 0) {
        return false; /* it lists methods */
    }
    for (size_t i = 0; i < sizeof endings / sizeof endings[0]; i++) {
        size_t size = strlen(endings[i]);
        if (length >= size && strncasecmp(name + length - size, endings[i], size) == 0) {
            return true;
        }
    }
    return false;
}

/* Finds NAME=VALUE and --NAME. The stores accept and ignore many
 * settings of other clients, so they cannot report those. */
bool environment_names_secret(const char *text) {
    while (*text != '\0') {
        size_t length = strspn(text, NAME_LETTERS);
        const char *end = text + length;
        bool is_setting = end[strspn(end, " \t")] == '=' || strncmp(text, "--", 2) == 0;
        if (is_setting && is_name_of_secret(text, length)) {
            return true;
        }
        text = end + strcspn(end, NAME_LETTERS);
    }
    return false;
}

static void wipe_variable(const char *name) {
    char *value = getenv(name);
    if (value != NULL) {
        explicit_bzero(value, strlen(value));
        (void)unsetenv(name);
    }
}

/* Some stores take the name in NAME@HOST for the password, but none does in NAME:@HOST. */
static bool may_have_password(const char *url) {
    const char *at = strrchr(url, '@');
    const char *slashes = strstr(url, "://");
    if (at == NULL || slashes == NULL) {
        return at != NULL;
    }
    const char *user = slashes + strlen("://");
    const char *end = user + strspn(user, NAME_LETTERS ".");
    return *end != ':' || end + 1 != at;
}

/* A text with " -" is a pasted command line, where any option may have a password as its value. */
static bool may_have_secret(const char *url) {
    return may_have_password(url) || strstr(url, " -") != NULL || strstr(url, "options=") != NULL ||
           environment_names_secret(url);
}

void environment_wipe_secrets(bool (*url_has_secret)(const char *url)) {
    const char *url = getenv("GAVEL_STORE");
    const char *check = getenv("GAVEL_APP_CHECK");
    const char *query = check != NULL ? strchr(check, '?') : NULL;
    if (url != NULL && (url_has_secret != NULL ? url_has_secret : may_have_secret)(url)) {
        wipe_variable("GAVEL_STORE");
    }
    if (query != NULL && environment_names_secret(query)) {
        wipe_variable("GAVEL_APP_CHECK");
    }
    wipe_variable("GAVEL_STORE_PASSWORD");
    wipe_variable("GAVEL_SENTINEL_PASSWORD");
}
