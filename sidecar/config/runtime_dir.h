#ifndef GAVEL_CONFIG_RUNTIME_DIR_H
#define GAVEL_CONFIG_RUNTIME_DIR_H

#include <stddef.h>

/*
 * The sidecar's default directory for the socket and the pages. libc only, reentrant.
 *
 *   1. $RUNTIME_DIRECTORY as set by systemd (the first entry)
 *   2. /run/gavel, if it can be created or written
 *   3. $XDG_RUNTIME_DIR/gavel, likewise: after su, the variable may be another user's
 *   4. the fallback, gavel-UID in $TMPDIR or /tmp; the caller must check that it is private
 *
 * gavelctl looks there first. It may run as another user and be unable to write where the sidecar
 * can. It uses /run/gavel if that exists, unless a sidecar of its own user has created the third
 * directory.
 */
struct runtime_places {
    const char *runtime_directory; /* $RUNTIME_DIRECTORY; NULL: not set */
    const char *system_directory;  /* "/run" */
    const char *user_directory;    /* $XDG_RUNTIME_DIR; NULL: not set */
    const char *tmpdir;            /* $TMPDIR; NULL: not set */
};

enum runtime_role { RUNTIME_SIDECAR, RUNTIME_CLIENT };

#define RUNTIME_SYSTEM_DIRECTORY "/run"
#define RUNTIME_SOCKET_NAME "gavel.sock"

/* Writes the directory's path without creating it. False: there is no such directory, or `path` is
 * too small. */
[[nodiscard]] bool runtime_directory(const struct runtime_places *places, enum runtime_role role,
                                     char *path, size_t size);

/* Writes the path of the socket in it. */
[[nodiscard]] bool runtime_socket(const struct runtime_places *places, enum runtime_role role,
                                  char *path, size_t size);

/* Writes the path of the fallback directory. False: `path` is too small. */
[[nodiscard]] bool runtime_fallback(const struct runtime_places *places, char *path, size_t size);

/* Whether this is a directory, and no link, that this user owns and nobody else can write to.
 * Whoever owns the fallback could replace the socket and the pages. */
[[nodiscard]] bool runtime_is_private(const char *path);

/* Whether `path` is the fallback directory, or a file in it. */
[[nodiscard]] bool runtime_is_fallback(const struct runtime_places *places, const char *path);

/* Creates the directory if it is missing. Under any umask, the application's user can reach the
 * socket and the pages in it, whose own modes decide. False: errno is set. */
[[nodiscard]] bool runtime_directory_make(const char *path);

/* The same for the fallback, which only its owner can enter. EEXIST: it is not private. */
[[nodiscard]] bool runtime_fallback_make(const char *path);

#endif
