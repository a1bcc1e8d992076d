#include "cli/private_secrets.h"

#include "base/memory.h"
#include "supervisor/streams.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#define DESCRIPTORS_MAX 1024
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

/* Finds NAME=VALUE and --NAME, as in "?sentinel_password=x". The stores accept and ignore many
 * settings of other clients, so they cannot report those. */
static bool names_secret(const char *text) {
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

/* A text that is no valid URL may contain anything. */
static bool may_have_secret(const char *text, struct store_url *parsed) {
    struct error ignored;
    char *url = store_url_from_text(text, &ignored);
    bool valid = url != NULL && store_show_url(url, parsed) == parsed->shown;
    memory_free_secret(url);
    return !valid || parsed->password || parsed->other_secret || names_secret(text);
}

/* libpq takes PGPASSWORD only if it gets no other. Otherwise the variable is meant for CMD. */
static bool uses_pgpassword(const struct config *config) {
    struct error ignored;
    struct store_url parsed;
    (void)store_show_url(config->store_url, &parsed);
    return strcmp(store_for_url(config->store_url, &ignored)->kind, "postgres") == 0 &&
           config->store_password == NULL && !parsed.password;
}

static void wipe_variable(const char *name) {
    char *value = getenv(name);
    if (value != NULL) {
        explicit_bzero(value, strlen(value));
        (void)unsetenv(name);
    }
}

static void wipe_url(char *text) {
    struct store_url parsed = {.shown = ""};
    size_t length = strlen(text);
    if (may_have_secret(text, &parsed)) {
        explicit_bzero(text, length);
        memcpy(text, parsed.shown, strnlen(parsed.shown, length));
        if (strlen(parsed.shown) > length && length >= strlen("...")) {
            (void)stpcpy(text + length - strlen("..."), "..."); /* or it looks like another port */
        }
    }
}

/* Returns NULL if the URL has no query, or no secret in it. */
static char *secret_query(char *url) {
    char *query = url != NULL ? strchr(url, '?') : NULL;
    return query != NULL && names_secret(query) ? query : NULL;
}

/* The value of "NAME=VALUE" or "NAME VALUE" at `flags`, or NULL. */
static char *value_of(char *const *flags, const char *name) {
    size_t length = strlen(name);
    if (strncmp(flags[0], name, length) != 0) {
        return NULL;
    }
    char *rest = flags[0] + length;
    return *rest == '=' ? rest + 1 : *rest == '\0' ? flags[1] : NULL;
}

void private_secrets_hide_flags(char *const *flags) {
    for (; *flags != NULL; flags++) {
        char *store = value_of(flags, "--store");
        char *query = secret_query(value_of(flags, "--app-check"));
        if (store != NULL) {
            wipe_url(store);
        } else if (query != NULL) {
            explicit_bzero(query, strlen(query));
        }
    }
}

void private_secrets_hide(const struct config *config, char *const *flags) {
    struct store_url parsed;
    private_secrets_hide_flags(flags);
    const char *url = getenv("GAVEL_STORE");
    if (url != NULL && may_have_secret(url, &parsed)) {
        wipe_variable("GAVEL_STORE");
    }
    if (secret_query(getenv("GAVEL_APP_CHECK")) != NULL) {
        wipe_variable("GAVEL_APP_CHECK");
    }
    wipe_variable("GAVEL_STORE_PASSWORD");
    wipe_variable("GAVEL_SENTINEL_PASSWORD");
    const char *password = getenv("PGPASSWORD");
    if (password != NULL && uses_pgpassword(config)) { /* /proc doesn't show a copy */
        char *copy = memory_text(password);
        wipe_variable("PGPASSWORD");
        (void)setenv("PGPASSWORD", copy, 1);
        memory_free_secret(copy);
    }
}

/* For a path such as /dev/fd/3 or /dev/stdin. */
static void close_descriptors_of(const char *path) {
    struct stat secret;
    if (path == NULL || stat(path, &secret) != 0 || S_ISCHR(secret.st_mode)) {
        return;
    }
    for (int fd = 0; fd < DESCRIPTORS_MAX; fd++) {
        struct stat file;
        if (fstat(fd, &file) == 0 && file.st_dev == secret.st_dev && file.st_ino == secret.st_ino) {
            (void)close(fd);
        }
    }
}

void private_secrets_withhold(const struct config *config) {
    if (uses_pgpassword(config)) {
        wipe_variable("PGPASSWORD");
    }
    (void)unsetenv("GAVEL_STORE_FILE");
    (void)unsetenv("GAVEL_STORE_PASSWORD_FILE");
    (void)unsetenv("GAVEL_SENTINEL_PASSWORD_FILE");
    close_descriptors_of(config->store_file);
    close_descriptors_of(config->store_password_file);
    close_descriptors_of(config->sentinel_password_file);
    streams_open_missing();
}
