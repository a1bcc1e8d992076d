#include "config/runtime_dir.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static bool is_absolute(const char *text) {
    return text != nullptr && text[0] == '/';
}

static bool is_directory(const char *path) {
    struct stat status;
    return stat(path, &status) == 0 && S_ISDIR(status.st_mode);
}

static bool can_write(const char *path) {
    return is_directory(path) && access(path, W_OK | X_OK) == 0;
}

static bool join(char *path, size_t size, const char *directory, size_t length, const char *name) {
    int written =
        snprintf(path, size, "%.*s%s%s", (int)length, directory, name[0] != '\0' ? "/" : "", name);
    return written >= 0 && (size_t)written < size;
}

/* Whether a sidecar can use `path`: it is writable, or can be created in `parent`. */
static bool is_usable(const char *parent, const char *path) {
    struct stat status;
    if (lstat(path, &status) == 0) {
        return can_write(path);
    }
    return errno == ENOENT && can_write(parent);
}

static const char *temporary_files(const struct runtime_places *places) {
    return is_absolute(places->tmpdir) ? places->tmpdir : "/tmp";
}

bool runtime_fallback(const struct runtime_places *places, char *path, size_t size) {
    char name[32];
    snprintf(name, sizeof name, "gavel-%lu", (unsigned long)geteuid());
    return join(path, size, temporary_files(places), strlen(temporary_files(places)), name);
}

bool runtime_is_private(const char *path) {
    struct stat status;
    return lstat(path, &status) == 0 && S_ISDIR(status.st_mode) && status.st_uid == geteuid() &&
           (status.st_mode & (S_IWGRP | S_IWOTH)) == 0;
}

bool runtime_directory(const struct runtime_places *places, enum runtime_role role, char *path,
                       size_t size) {
    const char *given = places->runtime_directory;
    if (is_absolute(given)) {
        return join(path, size, given, strcspn(given, ":"), "");
    }
    const char *user = places->user_directory;
    const char *system = places->system_directory;
    if (!join(path, size, system, strlen(system), "gavel")) {
        return false;
    }
    if (is_usable(system, path)) {
        return true;
    }
    bool system_exists = role == RUNTIME_CLIENT && is_directory(path);
    if (is_absolute(user) && join(path, size, user, strlen(user), "gavel") &&
        ((role == RUNTIME_CLIENT && is_directory(path)) ||
         (!system_exists && is_usable(user, path)))) {
        return true;
    }
    if (system_exists) {
        return join(path, size, system, strlen(system), "gavel");
    }
    return runtime_fallback(places, path, size) &&
           (role == RUNTIME_CLIENT || is_directory(path) || can_write(temporary_files(places)));
}

bool runtime_is_fallback(const struct runtime_places *places, const char *path) {
    char fallback[PATH_MAX];
    if (!runtime_fallback(places, fallback, sizeof fallback)) {
        return false;
    }
    size_t length = strlen(fallback);
    return strncmp(path, fallback, length) == 0 && (path[length] == '\0' || path[length] == '/');
}

bool runtime_socket(const struct runtime_places *places, enum runtime_role role, char *path,
                    size_t size) {
    if (!runtime_directory(places, role, path, size)) {
        return false;
    }
    size_t length = strlen(path);
    int written = snprintf(path + length, size - length, "/%s", RUNTIME_SOCKET_NAME);
    return written >= 0 && (size_t)written < size - length;
}

static bool make(const char *path, mode_t mode) {
    /* Hardened units and images set umask 077, which is for files. There are no other threads yet.
     */
    mode_t umask_before = umask(0022);
    bool made = mkdir(path, mode) == 0;
    umask(umask_before); /* keeps errno */
    return made;
}

bool runtime_directory_make(const char *path) {
    return make(path, 0755) || (errno == EEXIST && is_directory(path));
}

bool runtime_fallback_make(const char *path) {
    return make(path, 0700) || (errno == EEXIST && runtime_is_private(path));
}
