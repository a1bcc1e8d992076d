#include "cli/private_secrets.h"

#include "base/memory.h"
#include "cli/streams.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define DESCRIPTORS_MAX 1024

/* A text that is no valid URL may contain anything. */
static bool may_have_password(const char *text, struct store_url *parsed) {
    struct error ignored;
    char *url = store_url_from_text(text, &ignored);
    bool valid = url != NULL && store_show_url(url, parsed) == parsed->shown;
    memory_free_secret(url);
    return !valid || parsed->password;
}

/* libpq takes PGPASSWORD only if it gets no other. Otherwise the variable is meant for CMD. */
static bool uses_pgpassword(const struct config *config) {
    struct error ignored;
    struct store_url parsed;
    return strcmp(store_for_url(config->store_url, &ignored)->kind, "postgres") == 0 &&
           config->store_password == NULL && !may_have_password(config->store_url, &parsed);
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
    if (may_have_password(text, &parsed)) {
        explicit_bzero(text, length);
        memcpy(text, parsed.shown, strnlen(parsed.shown, length));
    }
}

void private_secrets_hide(const struct config *config, char *const *flags) {
    struct store_url parsed;
    for (; *flags != NULL; flags++) {
        if (strncmp(*flags, "--store=", strlen("--store=")) == 0) {
            wipe_url(*flags + strlen("--store="));
        } else if (strcmp(*flags, "--store") == 0) {
            wipe_url(flags[1]);
        }
    }
    const char *url = getenv("GAVEL_STORE");
    if (url != NULL && may_have_password(url, &parsed)) {
        wipe_variable("GAVEL_STORE");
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
