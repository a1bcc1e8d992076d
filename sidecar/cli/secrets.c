#include "cli/secrets.h"

#include "base/memory.h"
#include "base/secret.h"
#include "cli/supervisor/inherited.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

constexpr int DESCRIPTORS_MAX = 1024;

/* A text that is no valid URL may contain anything. */
static bool may_have_secret(const char *text, struct store_url *parsed) {
    struct error ignored;
    char *url = store_url_from_text(text, &ignored);
    bool valid = url != nullptr && store_show_url(url, parsed) == parsed->shown;
    memory_free_secret(url);
    return !valid || parsed->password || parsed->other_secret || secret_is_named(text);
}

bool secrets_in_url(const char *url) {
    struct store_url parsed;
    return may_have_secret(url, &parsed);
}

static void wipe_url(char *text) {
    struct store_url parsed = {.shown = ""};
    size_t length = strlen(text);
    if (may_have_secret(text, &parsed)) {
        explicit_bzero(text, length);
        memcpy(text, parsed.shown, strnlen(parsed.shown, length));
        if (strlen(parsed.shown) > length && length >= strlen("...")) {
            stpcpy(text + length - strlen("..."), "..."); /* or it looks like another port */
        }
    }
}

/* The value of "NAME=VALUE" or "NAME VALUE" at `flags`, or NULL. */
static char *value_of(char *const *flags, const char *name) {
    size_t length = strlen(name);
    if (strncmp(flags[0], name, length) != 0) {
        return nullptr;
    }
    char *rest = flags[0] + length;
    return *rest == '=' ? rest + 1 : *rest == '\0' ? flags[1] : nullptr;
}

void secrets_hide_flags(char *const *flags) {
    for (; *flags != nullptr; flags++) {
        char *store = value_of(flags, "--store");
        char *check = value_of(flags, "--app-check");
        if (store != nullptr) {
            wipe_url(store);
        } else if (check != nullptr) {
            char *secret = check + secret_visible_length(check);
            explicit_bzero(secret, strlen(secret));
        }
    }
}

/* For a path such as /dev/fd/3 or /dev/stdin. */
static void close_descriptors_of(const char *path) {
    struct stat secret;
    if (path == nullptr || stat(path, &secret) != 0 || S_ISCHR(secret.st_mode)) {
        return;
    }
    for (int fd = 0; fd < DESCRIPTORS_MAX; fd++) {
        struct stat file;
        if (fstat(fd, &file) == 0 && file.st_dev == secret.st_dev && file.st_ino == secret.st_ino) {
            close(fd);
        }
    }
}

void secrets_withhold(const struct config *config) {
    unsetenv("GAVEL_STORE_FILE");
    unsetenv("GAVEL_STORE_PASSWORD_FILE");
    unsetenv("GAVEL_SENTINEL_PASSWORD_FILE");
    close_descriptors_of(config->store_file);
    close_descriptors_of(config->store_password_file);
    close_descriptors_of(config->sentinel_password_file);
    inherited_open_missing_streams();
}
